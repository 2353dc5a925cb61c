import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of bench/production. Each line of the input has a cluster's client file and a command, and gets a line of
 * JSON. A round ends when the consumers have read exactly the records that were sent.
 */
public final class Production {
    private static final String BUSY = "topic-0";
    private static final int TOPICS = 30;
    private static final int PARTITIONS = 100;
    private static final int PRODUCERS = 2;
    private static final int CONSUMERS = 2;
    private static final int RECORD_BYTES = 1000;
    private static final long TRANSACTION_NS = 100_000_000;
    private static final long PATIENCE_NS = 600_000_000_000L;

    private final Properties config = new Properties();
    private final Admin admin;
    private final List<String> topics = new ArrayList<>();
    private final Map<String, KafkaProducer<byte[], byte[]>> producers = new HashMap<>();
    private volatile Round round = new Round();

    private Production(String clientFile) throws Exception {
        try (var file = Files.newBufferedReader(Path.of(clientFile))) {
            config.load(file);
        }
        admin = Admin.create(config);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        var clusters = new HashMap<String, Production>();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            if (!clusters.containsKey(words[0])) {
                clusters.put(words[0], new Production(words[0]));
            }
            System.out.println(clusters.get(words[0]).handle(words));
        }
        System.exit(0);
    }

    private String handle(String[] words) throws Exception {
        switch (words[1]) {
            case "create" -> create();
            case "delete" -> deleteRecords();
            case "await-isr" -> awaitIsr(Integer.parseInt(words[2]));
            case "fill" -> run(new Load(false, PATIENCE_NS, 0, Long.parseLong(words[2])));
            default -> {
                long nanos = (long) (Double.parseDouble(words[2]) * 1e9);
                double rate = Double.parseDouble(words[3]);
                return run(new Load(words[1].equals("transactions"), nanos, rate, Long.MAX_VALUE));
            }
        }
        return "{}";
    }

    private void create() throws Exception {
        await("three brokers", 200, () -> admin.describeCluster().nodes().get().size() == 3);
        for (int number = 0; number < TOPICS; number++) {
            topics.add("topic-" + number);
            admin.createTopics(List.of(new NewTopic("topic-" + number, PARTITIONS, (short) 3))).all().get();
        }
        awaitIsr(3);

        var assigned = new AtomicLongArray(CONSUMERS);
        for (int number = 0; number < CONSUMERS; number++) {
            int member = number;
            new Thread(() -> consume(member, assigned)).start();
        }
        await("the assignment", 100, () -> assigned.get(0) == PARTITIONS / CONSUMERS);
    }

    private void awaitIsr(int size) throws Exception {
        await("ISRs of " + size, 1000, () -> admin.describeTopics(topics).allTopicNames().get().values().stream()
            .flatMap(topic -> topic.partitions().stream())
            .allMatch(partition -> partition.isr().size() == size));
    }

    private void deleteRecords() throws Exception {
        var all = new HashMap<TopicPartition, RecordsToDelete>();
        for (int partition = 0; partition < PARTITIONS; partition++) {
            all.put(new TopicPartition(BUSY, partition), RecordsToDelete.beforeOffset(-1));
        }
        admin.deleteRecords(all).all().get();
    }

    private void consume(int member, AtomicLongArray assigned) {
        Properties own = with(Map.of("group.id", "readers", "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(own, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(BUSY));
            while (true) {
                var records = consumer.poll(Duration.ofSeconds(1));
                assigned.set(member, consumer.assignment().size());
                for (var record : records) {
                    long due = ByteBuffer.wrap(record.value()).getLong();
                    round.endToEnd.add(System.nanoTime() - due);
                    round.unreadChecksum.addAndGet(-due);
                    round.read.incrementAndGet();
                }
            }
        }
    }

    private String run(Load load) throws Exception {
        round = new Round();
        var threads = new ArrayList<Thread>();
        for (int number = 0; number < PRODUCERS; number++) {
            var producer = producers.computeIfAbsent(load.isTransactional + "-" + number, id -> newProducer(id, load));
            threads.add(new Thread(() -> produce(producer, load)));
        }

        long began = System.nanoTime();
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
        await("the last record", 5, () -> round.read.get() >= round.sent.get());
        if (round.unreadChecksum.get() != 0) {
            throw new IllegalStateException("the consumers have not read each record once");
        }

        return String.format(Locale.ROOT,
            "{\"records\": %d, \"seconds\": %f, \"p50 ms\": %f, \"p99 ms\": %f, \"end to end p99 ms\": %f}",
            round.sent.get(), (System.nanoTime() - began) / 1e9,
            round.produce.millis(0.5), round.produce.millis(0.99), round.endToEnd.millis(0.99));
    }

    private KafkaProducer<byte[], byte[]> newProducer(String id, Load load) {
        Properties own = with(load.isTransactional ? Map.of("transactional.id", id) : Map.of());
        var producer = new KafkaProducer<>(own, new ByteArraySerializer(), new ByteArraySerializer());
        if (load.isTransactional) {
            producer.initTransactions();
        }
        return producer;
    }

    private void produce(KafkaProducer<byte[], byte[]> producer, Load load) {
        var random = new Random();
        var value = new byte[RECORD_BYTES];
        random.nextBytes(value);

        long began = System.nanoTime();
        long count = 0;
        while (System.nanoTime() - began < load.nanos && round.sent.get() < load.records) {
            if (load.isTransactional) {
                producer.beginTransaction();
            }
            for (long end = System.nanoTime() + TRANSACTION_NS; System.nanoTime() < end; count++) {
                // Latency counts from when a record was due, so that a stall shows in all records that it delays.
                long due = load.rate == 0 ? System.nanoTime() : began + (long) (count * PRODUCERS * 1e9 / load.rate);
                while (System.nanoTime() < due) {
                    LockSupport.parkNanos(1_000_000);
                }
                send(producer, ByteBuffer.allocate(Long.BYTES).putLong(random.nextLong()).array(), value, due);
            }
            if (load.isTransactional) {
                producer.commitTransaction();
            }
        }
        producer.flush();
    }

    private void send(KafkaProducer<byte[], byte[]> producer, byte[] key, byte[] value, long due) {
        ByteBuffer.wrap(value).putLong(due);
        round.unreadChecksum.addAndGet(due);
        round.sent.incrementAndGet();
        producer.send(new ProducerRecord<>(BUSY, key, value), (metadata, error) -> {
            if (error != null) {
                fail(error);
            }
            round.produce.add(System.nanoTime() - due);
        });
    }

    private Properties with(Map<String, String> settings) {
        var properties = new Properties();
        properties.putAll(config);
        properties.putAll(settings);
        return properties;
    }

    private static void await(String what, long intervalMillis, Condition condition) throws Exception {
        for (long end = System.nanoTime() + PATIENCE_NS; System.nanoTime() < end; Thread.sleep(intervalMillis)) {
            try {
                if (condition.holds()) {
                    return;
                }
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof RetriableException)) {
                    throw error;
                }
            }
        }
        throw new IllegalStateException("timed out waiting for " + what);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private interface Condition {
        boolean holds() throws Exception;
    }

    /** Ends after a time, or after about so many records. A rate of 0 is no limit. */
    private record Load(boolean isTransactional, long nanos, double rate, long records) { }

    private static final class Round {
        private final AtomicLong sent = new AtomicLong();
        private final AtomicLong read = new AtomicLong();
        private final AtomicLong unreadChecksum = new AtomicLong();
        private final Latencies produce = new Latencies();
        private final Latencies endToEnd = new Latencies();
    }

    /** A histogram in steps of 0.1 ms, up to a minute. */
    private static final class Latencies {
        private static final long STEP_NS = 100_000;
        private final AtomicLongArray counts = new AtomicLongArray(600_000);
        private final AtomicLong total = new AtomicLong();

        void add(long nanos) {
            counts.incrementAndGet((int) Math.min(nanos / STEP_NS, counts.length() - 1));
            total.incrementAndGet();
        }

        double millis(double quantile) {
            int steps = 0;
            for (long below = 0; below < quantile * total.get(); steps++) {
                below += counts.get(steps);
            }
            return steps * STEP_NS / 1e6;
        }
    }
}
