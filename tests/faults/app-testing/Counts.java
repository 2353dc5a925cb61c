import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** Copies the orders, and counts them behind a repartition. Arguments: the guarantee, and a folder for state. */
public final class Counts {
  private Counts() {}

  public static void main(String[] args) {
    StreamsBuilder builder = new StreamsBuilder();
    var orders = builder.<String, String>stream("orders");
    orders.to("copies");
    orders.groupBy((customer, order) -> "of " + customer).count().toStream().mapValues(count -> count.toString()).to("counts");

    KafkaStreams streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
        "application.id", "counts",
        "bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"),
        "processing.guarantee", args[0],
        "state.dir", args[1],
        "commit.interval.ms", 500,
        "default.key.serde", Serdes.StringSerde.class,
        "default.value.serde", Serdes.StringSerde.class)));
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }
}
