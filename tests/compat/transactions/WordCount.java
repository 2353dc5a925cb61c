import java.util.List;
import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** Counts the words of "input" into "counts", exactly once: {@code WordCount BOOTSTRAP STATE_DIRECTORY}. */
public class WordCount {
    public static void main(String[] arguments) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("input").flatMapValues(line -> List.of(line.split(" "))).groupBy((key, word) -> word)
            .count().toStream().mapValues(count -> count.toString()).to("counts");
        var config = Map.of("bootstrap.servers", arguments[0], "state.dir", arguments[1], "application.id", "words",
            "processing.guarantee", "exactly_once_v2", "session.timeout.ms", 6000, "heartbeat.interval.ms", 1000,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class);
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(config));
        streams.setStateListener((state, before) -> System.out.println("is " + state));
        streams.start();
    }
}
