import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Members of a share group, with the Java client. members.py describes the arguments and the output. */
public class Members implements Runnable {
    static final int WORK_MS = 10;
    static final int JOB_MS = 50;
    static final long RESTART_STEP_US = 2_000_000;
    static final int RECORD_LIMIT = 7;
    static final long RENEW_US = 10_000_000;
    static volatile boolean stopping;

    final int member;
    final boolean explicit;
    final boolean commits;
    final boolean restarts;
    final long deadlineUs;
    final KafkaShareConsumer<String, String> consumer;
    /** When each record that is being renewed was first received, by its value. */
    final Map<String, Long> renewingSinceUs = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        int count = Integer.parseInt(arguments[3]);
        for (int index = 0; index < count; index++) {
            int member = index;
            new Thread(() -> {
                for (int steps = member + 1; !stopping; steps = count) {
                    new Members(member, arguments[0], arguments[1], arguments[2], steps).run();
                }
            }).start();
        }
        System.in.readAllBytes();
        stopping = true;
    }

    Members(int member, String bootstrap, String queue, String mode, int restartSteps) {
        this.member = member;
        explicit = !mode.equals("implicit");
        commits = mode.equals("explicit");
        restarts = mode.equals("restarting");
        deadlineUs = restarts ? nowUs() + restartSteps * RESTART_STEP_US : Long.MAX_VALUE;

        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", bootstrap);
        config.put("group.id", queue);
        config.put("share.acknowledgement.mode", explicit ? "explicit" : "implicit");
        if (mode.equals("record_limit")) {
            config.put("share.acquire.mode", mode);
            config.put("max.poll.records", RECORD_LIMIT);
        }

        consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.setAcknowledgementCommitCallback((offsets, error) -> {
            if (error != null) {
                System.out.println("error " + error);
            }
        });
        consumer.subscribe(List.of(queue));
    }

    @Override
    public void run() {
        try (consumer) {
            while (!stopping && nowUs() < deadlineUs) {
                var records = consumer.poll(Duration.ofMillis(200));
                long receivedUs = nowUs();
                Thread.sleep(renewingSinceUs.isEmpty() ? WORK_MS : 200);
                for (var record : records) {
                    if (nowUs() >= deadlineUs) {
                        return;
                    }
                    if (restarts) {
                        Thread.sleep(JOB_MS);
                    }
                    process(record, receivedUs);
                }
                // In the other modes, the next fetch carries the acknowledgements.
                if (commits) {
                    consumer.commitSync();
                }
            }
        } catch (InterruptedException interrupted) {
            throw new IllegalStateException(interrupted);
        }
    }

    void process(ConsumerRecord<String, String> record, long receivedUs) {
        int count = record.deliveryCount().orElseThrow();
        char action = record.value().charAt(Math.min(count, record.value().indexOf(':')) - 1);
        // Each poll returns the renewed records again.
        if (action == 'n' && receivedUs < renewingSinceUs.computeIfAbsent(record.value(), value -> receivedUs) + RENEW_US) {
            consumer.acknowledge(record, AcknowledgeType.RENEW);
            return;
        }

        long firstReceivedUs = Objects.requireNonNullElse(renewingSinceUs.remove(record.value()), receivedUs);
        System.out.println("%d %d %d %d %d %d %s %s".formatted(member, record.partition(), record.offset(), count,
            firstReceivedUs, nowUs(), Objects.toString(record.key(), ""), record.value()));
        if (explicit) {
            consumer.acknowledge(record, switch (action) {
                case 'r' -> AcknowledgeType.RELEASE;
                case 'x' -> AcknowledgeType.REJECT;
                default -> AcknowledgeType.ACCEPT;
            });
        }
    }

    static long nowUs() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
