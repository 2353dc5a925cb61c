import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** Sums the amounts in the topic sales by item, exactly once. Arguments: the brokers, and a folder for state. */
public final class Totals {
  private Totals() {}

  public static void main(String[] args) {
    StreamsBuilder builder = new StreamsBuilder();
    builder.<String, String>stream("sales")
        .groupByKey()
        .reduce((total, amount) -> Long.toString(Long.parseLong(total) + Long.parseLong(amount)))
        .toStream()
        .to("streams-totals");
    KafkaStreams streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
        "application.id", "totals",
        "bootstrap.servers", args[0],
        "state.dir", args[1],
        "processing.guarantee", "exactly_once_v2",
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class)));
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }
}
