import static org.apache.spark.sql.functions.col;
import static org.apache.spark.sql.functions.sum;

import org.apache.spark.sql.SparkSession;

/** Sums the amounts in the topic sales by item. Arguments: the brokers, and a folder for checkpoints. */
public final class Totals {
  private Totals() {}

  public static void main(String[] args) throws Exception {
    SparkSession spark = SparkSession.builder().master("local[2]")
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.ui.enabled", false)
        .config("spark.sql.shuffle.partitions", 2)
        .getOrCreate();
    spark.readStream().format("kafka")
        .option("kafka.bootstrap.servers", args[0])
        .option("subscribe", "sales")
        .option("startingOffsets", "earliest")
        .load()
        .groupBy(col("key"))
        .agg(sum(col("value").cast("string").cast("long")).cast("string").as("value"))
        .writeStream().format("kafka").outputMode("update")
        .option("kafka.bootstrap.servers", args[0])
        .option("topic", "spark-totals")
        .option("checkpointLocation", args[1])
        .start()
        .awaitTermination();
  }
}
