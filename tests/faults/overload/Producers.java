import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Default Java producers: {@code java Producers.java BOOTSTRAP}. Generator in overload.py describes input and output. */
public class Producers {
    static final int RECORD_BYTES = 16000;
    static final int TRANSACTION_RECORDS = 500;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            List<Writer> writers = IntStream.range(0, Integer.parseInt(words[1]))
                .mapToObj(index -> new Writer(arguments[0], words[0], "java" + index, Boolean.parseBoolean(words[4])))
                .toList();
            inParallel(writers, Writer::connect);
            System.out.println("ready");

            input.readLine();
            inParallel(writers, writer -> writer.write(Integer.parseInt(words[2]), Double.parseDouble(words[3])));
            System.out.println(writers.stream().mapToInt(writer -> writer.acknowledged.get()).sum());
            inParallel(writers, writer -> writer.producer.close());
        }
    }

    static void inParallel(List<Writer> writers, Consumer<Writer> step) throws InterruptedException {
        List<Thread> threads = writers.stream().map(writer -> new Thread(() -> step.accept(writer))).toList();
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
    }

    static void fail(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    /** One producer with its share of a burst. */
    static class Writer {
        final String topic;
        final String name;
        final boolean isTransactional;
        final KafkaProducer<byte[], byte[]> producer;
        final AtomicInteger acknowledged = new AtomicInteger();

        Writer(String bootstrap, String topic, String name, boolean isTransactional) {
            this.topic = topic;
            this.name = name;
            this.isTransactional = isTransactional;

            var config = new HashMap<String, Object>();
            config.put("bootstrap.servers", bootstrap);
            if (isTransactional) {
                config.put("transactional.id", topic + "-" + name);
            }
            producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        }

        void connect() {
            producer.partitionsFor(topic);
            if (isTransactional) {
                producer.initTransactions();
            }
        }

        void write(int records, double interval) {
            long began = System.nanoTime();
            for (int first = 0; first < records; first += TRANSACTION_RECORDS) {
                if (isTransactional) {
                    producer.beginTransaction();
                }
                for (int number = first; number < Math.min(first + TRANSACTION_RECORDS, records); number++) {
                    long early = began + (long) (number * interval * 1e9) - System.nanoTime();
                    if (early > 1_000_000) {
                        LockSupport.parkNanos(early);
                    }
                    send((name + " " + number).getBytes());
                }
                if (isTransactional) {
                    producer.commitTransaction();
                }
            }
            producer.flush();
        }

        void send(byte[] key) {
            byte[] value = Arrays.copyOf(key, RECORD_BYTES);
            Arrays.fill(value, key.length, RECORD_BYTES, key[key.length - 1]);
            producer.send(new ProducerRecord<>(topic, key, value), (written, failure) -> {
                if (failure != null) {
                    fail(failure);
                }
                acknowledged.incrementAndGet();
            });
        }
    }
}
