import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;

/** FlinkSql FOLDER STATEMENT...: runs the statements in this process, with checkpoints in the folder. */
public final class FlinkSql {
    public static void main(String[] args) throws Exception {
        Configuration config = new Configuration();
        config.setString("parallelism.default", "1");
        config.setString("execution.checkpointing.interval", "1s");
        config.setString("execution.checkpointing.dir", "file://" + args[0]);
        config.setString("pipeline.object-reuse", "true");
        config.setString("restart-strategy.type", "none");
        config.setString("rest.bind-address", "127.0.0.1");
        config.setString("jobmanager.bind-host", "127.0.0.1");
        TableEnvironment tables =
                TableEnvironment.create(EnvironmentSettings.newInstance().withConfiguration(config).build());
        for (int index = 1; index < args.length; index++) {
            tables.executeSql(args[index]).await();
        }
    }
}
