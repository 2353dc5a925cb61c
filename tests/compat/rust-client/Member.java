import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Member BOOTSTRAP TOPIC: a member of the group TOPIC that prints its records and partitions until its input ends. */
public class Member {
    public static void main(String[] args) {
        Map<String, Object> keys = Map.of(
            "bootstrap.servers", args[0], "group.id", args[1], "auto.offset.reset", "earliest", "heartbeat.interval.ms", 200);
        var inputEnded = CompletableFuture.runAsync(() -> new Scanner(System.in).hasNext());

        try (var consumer = new KafkaConsumer<>(keys, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (!inputEnded.isDone()) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println("record " + record.partition() + " " + record.offset());
                }
                var line = new StringBuilder("owns");
                for (var owned : consumer.assignment()) {
                    line.append(' ').append(owned.partition());
                }
                System.out.println(line);
            }
        }
    }
}
