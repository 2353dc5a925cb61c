import java.io.BufferedWriter;
import java.io.IOException;
import java.io.OutputStreamWriter;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes and reads with the Java client: {@code java Steady.java BOOTSTRAP TOPIC PARTITIONS}. See run for what it prints. */
public class Steady {
    static final long PAUSE_MS = 5;
    static final PrintWriter OUT =
        new PrintWriter(new BufferedWriter(new OutputStreamWriter(System.out, StandardCharsets.UTF_8)), false);
    static final Map<Integer, Long> acknowledged = new ConcurrentHashMap<>();
    static volatile boolean isStopping;

    public static void main(String[] arguments) throws Exception {
        String topic = arguments[1];
        int partitions = Integer.parseInt(arguments[2]);
        Map<String, Object> patient = Map.of("bootstrap.servers", arguments[0], "request.timeout.ms", 3000,
            "reconnect.backoff.max.ms", 500, "socket.connection.setup.timeout.ms", 2000, "default.api.timeout.ms", 120000);
        var listener = new Thread(() -> {
            try {
                System.in.readAllBytes();
            } catch (IOException ignored) {
                // The end is the end.
            }
            isStopping = true;
        });
        listener.setDaemon(true);
        listener.start();
        var writer = new Thread(() -> write(patient, topic, partitions));
        writer.start();
        read(patient, topic, partitions, writer);
        OUT.println("done");
        OUT.flush();
    }

    static void write(Map<String, Object> patient, String topic, int partitions) {
        var configs = new HashMap<>(patient);
        configs.putAll(Map.of("acks", "all", "enable.idempotence", true, "linger.ms", 0, "delivery.timeout.ms", 120000,
            "max.block.ms", 120000, "retry.backoff.max.ms", 200));
        try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; !isStopping; number++) {
                String value = Integer.toString(number);
                producer.send(new ProducerRecord<>(topic, number % partitions, null, value), (written, failure) -> {
                    if (failure != null) {
                        OUT.println("error " + failure.getClass().getSimpleName());
                        return;
                    }
                    OUT.println("ack " + written.partition() + " " + written.offset() + " " + value);
                    acknowledged.merge(written.partition(), written.offset(), Math::max);
                });
                Thread.sleep(PAUSE_MS);
            }
            producer.flush();
            OUT.println("left 0");
        } catch (InterruptedException failure) {
            throw new IllegalStateException(failure);
        }
    }

    static void read(Map<String, Object> patient, String topic, int partitions, Thread writer) {
        var configs = new HashMap<>(patient);
        configs.putAll(Map.of("enable.auto.commit", false, "auto.offset.reset", "none"));
        try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
            List<TopicPartition> all =
                IntStream.range(0, partitions).mapToObj(partition -> new TopicPartition(topic, partition)).toList();
            consumer.assign(all);
            all.forEach(partition -> consumer.seek(partition, 0));
            var last = new HashMap<Integer, Long>();
            while (writer.isAlive() || acknowledged.entrySet().stream().anyMatch(
                    wanted -> last.getOrDefault(wanted.getKey(), -1L) < wanted.getValue())) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    last.put(record.partition(), record.offset());
                    OUT.println("read " + record.partition() + " " + record.offset() + " " + record.value());
                }
            }
        }
    }
}
