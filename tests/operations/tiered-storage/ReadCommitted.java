import java.io.PrintWriter;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints the partition, offset, key and CRC-32 of each committed record. Arguments: BOOTSTRAP TOPIC. */
public class ReadCommitted {
    static final Duration STALL = Duration.ofMinutes(5);

    public static void main(String[] args) {
        Map<String, Object> config =
            Map.of("bootstrap.servers", args[0], "isolation.level", "read_committed", "auto.offset.reset", "none");

        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteBufferDeserializer());
             var out = new PrintWriter(System.out)) {
            var partitions = consumer.partitionsFor(args[1]).stream()
                .map(info -> new TopicPartition(info.topic(), info.partition()))
                .toList();
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
            var ends = consumer.endOffsets(partitions);

            var lastRecordAt = Instant.now();
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    var crc = new CRC32();
                    crc.update(record.value());
                    out.println(record.partition() + " " + record.offset() + " " + record.key() + " " + crc.getValue());
                    lastRecordAt = Instant.now();
                }
                if (Instant.now().isAfter(lastRecordAt.plus(STALL))) {
                    throw new IllegalStateException("the reads have stalled");
                }
            }
        }
    }
}
