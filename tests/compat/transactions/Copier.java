import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Copies "input" to the topic NAME in transactions: {@code Copier BOOTSTRAP NAME PROTOCOL}. After any error it begins anew. */
public class Copier {
    public static void main(String[] arguments) {
        while (true) {
            try {
                copy(arguments[0], arguments[1], arguments[2]);
            } catch (KafkaException error) {
                error.printStackTrace();
            }
        }
    }

    static void copy(String bootstrap, String name, String protocol) {
        var reading = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "group.id", name,
            "group.protocol", protocol, "isolation.level", "read_committed", "enable.auto.commit", false,
            "auto.offset.reset", "earliest"));
        if (protocol.equals("classic")) reading.putAll(Map.of("session.timeout.ms", 6000, "heartbeat.interval.ms", 1000));
        var writing = Map.<String, Object>of("bootstrap.servers", bootstrap, "transactional.id", name);
        try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
             var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of("input"));
            while (true) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) continue;
                producer.beginTransaction();
                records.forEach(record -> producer.send(new ProducerRecord<>(name, record.value(), record.value())));
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
            }
        }
    }
}
