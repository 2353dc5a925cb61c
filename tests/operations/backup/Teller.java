import java.io.FileReader;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Commits numbered transfers as load.py does, and prints how many. Arguments: BOOTSTRAP CLIENT_PROPERTIES. */
public class Teller {
    public static void main(String[] args) throws Exception {
        var config = new Properties();
        try (var file = new FileReader(args[1])) {
            config.load(file);
        }
        config.put("bootstrap.servers", args[0]);
        config.put("transactional.id", "java");
        config.put("transaction.timeout.ms", "900000");

        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            for (int number = 0; !System.out.checkError(); number++) {
                producer.beginTransaction();
                for (int side = 0; side < 2; side++) {
                    producer.send(new ProducerRecord<>("ledger", (number + side) % 3, "java", "" + number));
                    producer.flush();
                }
                producer.commitTransaction();
                System.out.println(number + 1);
            }
        }
    }
}
