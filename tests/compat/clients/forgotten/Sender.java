import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** The sender of forget.py with the Java client: {@code java Sender.java BOOTSTRAP TOPIC}. */
public class Sender {
    public static void main(String[] arguments) {
        var configs = Map.<String, Object>of("bootstrap.servers", arguments[0], "batch.size", 1);
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
            input.lines().forEach(line -> {
                for (String word : line.split(" ")) {
                    send(producer, arguments[1], word);
                }
            });
        }
    }

    static void send(KafkaProducer<String, String> producer, String topic, String word) {
        String[] parts = word.split(":");
        for (String partition : parts[1].split(",")) {
            String value = parts[0] + "/" + partition;
            var record = new ProducerRecord<String, String>(topic, Integer.valueOf(partition), null, value);
            producer.send(record, (metadata, error) -> report(value, error));
        }
    }

    static void report(String value, Exception error) {
        System.out.println(error == null ? "acknowledged " + value : "failed " + value + " " + error);
    }
}
