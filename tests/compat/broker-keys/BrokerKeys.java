import java.util.TreeMap;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;

/** Prints every broker key of Kafka on a line: as KEY=DEFAULT, or alone if it has no default. */
public class BrokerKeys {
  public static void main(String[] args) {
    for (ConfigDef.ConfigKey key : new TreeMap<>(KafkaConfig.configDef().configKeys()).values()) {
      boolean hasDefault = key.hasDefault() && key.defaultValue != null;
      System.out.println(key.name + (hasDefault ? "=" + ConfigDef.convertToString(key.defaultValue, key.type) : ""));
    }
  }
}
