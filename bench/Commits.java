import java.util.Arrays;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Prints the median milliseconds of a commit alone, and of a whole transaction of one record for each partition:
 * {@code Commits BOOTSTRAP TOPIC PARTITIONS}.
 */
public class Commits {
    static final int TRANSACTIONS = 300;

    public static void main(String[] arguments) {
        var config = Map.<String, Object>of("bootstrap.servers", arguments[0], "transactional.id", "commits");
        long[] commits = new long[TRANSACTIONS], wholes = new long[TRANSACTIONS];
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            for (int at = 0; at < TRANSACTIONS; at++) {
                long began = System.nanoTime();
                producer.beginTransaction();
                for (int partition = 0; partition < Integer.parseInt(arguments[2]); partition++) {
                    producer.send(new ProducerRecord<>(arguments[1], partition, null, new byte[1024]));
                }
                producer.flush();
                long written = System.nanoTime();
                producer.commitTransaction();
                commits[at] = System.nanoTime() - written;
                wholes[at] = System.nanoTime() - began;
            }
        }
        System.out.println(median(commits) + " " + median(wholes));
    }

    static double median(long[] nanoseconds) {
        Arrays.sort(nanoseconds);
        return nanoseconds[nanoseconds.length / 2] / 1e6;
    }
}
