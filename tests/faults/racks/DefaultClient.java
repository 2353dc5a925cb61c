import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes and reads with Java's defaults: {@code java DefaultClient.java BOOTSTRAP TOPIC}. See run for its output. */
public class DefaultClient {
    static final long PAUSE_MS = 50;

    public static void main(String[] arguments) {
        startWriting(arguments[0], arguments[1]);
        read(arguments[0], arguments[1]);
    }

    static void startWriting(String bootstrap, String topic) {
        Map<String, Object> configs = Map.of("bootstrap.servers", bootstrap);
        var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer());
        var numbers = new AtomicLong();

        Runnable send = () -> {
            String value = Long.toString(numbers.getAndIncrement());
            producer.send(new ProducerRecord<>(topic, value, value),
                (written, failure) -> System.out.println(failure == null ? "ack " + value : "error " + failure));
        };
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(send, 0, PAUSE_MS, TimeUnit.MILLISECONDS);
    }

    static void read(String bootstrap, String topic) {
        Map<String, Object> configs =
            Map.of("bootstrap.servers", bootstrap, "group.id", topic, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println("read " + record.partition() + " " + record.offset() + " " + record.value());
                }
            }
        }
    }
}
