import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes with the Java client as it comes: {@code java Plain.java BOOTSTRAP TOPIC}. See defaults for what it prints. */
public class Plain {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> configs = Map.of("bootstrap.servers", arguments[0]);
        var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer());
        for (int number = 0; ; number++) {
            producer.send(new ProducerRecord<>(arguments[1], Integer.toString(number), null), (written, failure) -> {
                if (failure == null) {
                    System.out.println(written.partition());
                }
            });
            Thread.sleep(2);
        }
    }
}
