import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

/** Sums the amounts in the topic sales by item, exactly once. Argument: the brokers. */
public final class Totals {
  private Totals() {}

  public static void main(String[] args) throws Exception {
    Configuration config = new Configuration();
    config.setString("execution.checkpointing.interval", "1s");
    config.setString("rest.bind-address", "127.0.0.1");
    TableEnvironment tables = TableEnvironment.create(config);
    tables.executeSql("""
        CREATE TABLE sales (item STRING, amount STRING) WITH (
          'connector' = 'kafka', 'topic' = 'sales', 'properties.bootstrap.servers' = '%s',
          'scan.startup.mode' = 'earliest-offset', 'key.format' = 'raw', 'key.fields' = 'item',
          'value.format' = 'raw', 'value.fields-include' = 'EXCEPT_KEY')""".formatted(args[0]));
    tables.executeSql("""
        CREATE TABLE totals (item STRING, total STRING, PRIMARY KEY (item) NOT ENFORCED) WITH (
          'connector' = 'upsert-kafka', 'topic' = 'flink-totals', 'properties.bootstrap.servers' = '%s',
          'key.format' = 'raw', 'value.format' = 'raw', 'value.fields-include' = 'EXCEPT_KEY',
          'sink.delivery-guarantee' = 'exactly-once', 'sink.transactional-id-prefix' = 'flink-totals',
          'properties.transaction.timeout.ms' = '600000')""".formatted(args[0]));
    tables.executeSql("""
        INSERT INTO totals
        SELECT item, CAST(SUM(CAST(amount AS BIGINT)) AS STRING) FROM sales GROUP BY item""").await();
  }
}
