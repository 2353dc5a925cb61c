import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.FileInputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Kafka's command line tools in one JVM, which starts faster than twenty. Reads a command a line: a class and its
 * arguments, separated by tabs. Prints what the tool prints, then a line of an end-of-transmission character and the
 * tool's exit code.
 *
 * <p>With a file as the argument, each tool reads its standard input from that file, and standard error stays separate.
 */
public class Tools {
    /** With what the tool has wanted to exit: what it does when it finds that it has not, does not count. */
    static Integer exitCode;

    /** A tool wants to exit. */
    static final class Ended extends Error {
        private static final long serialVersionUID = 1;
    }

    public static void main(String[] arguments) throws Exception {
        Exit.setExitProcedure((status, message) -> {
            exitCode = exitCode == null ? status : exitCode;
            throw new Ended();
        });
        List<Runnable> shutdownHooks = new ArrayList<>();
        Exit.setShutdownHookAdder((name, hook) -> shutdownHooks.add(hook));
        PrintStream answers = System.out;
        // One stream for all of them: Scala's console keeps the first that it sees.
        ByteArrayOutputStream printed = new ByteArrayOutputStream() {
            @Override
            public synchronized void write(byte[] bytes, int offset, int length) {
                if (exitCode == null) {
                    super.write(bytes, offset, length);
                }
            }
        };
        System.setOut(new PrintStream(printed, true));
        if (arguments.length == 0) {
            System.setErr(System.out);
        }
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String command = commands.readLine(); command != null; command = commands.readLine()) {
            exitCode = null;
            if (arguments.length > 0) {
                System.setIn(new FileInputStream(arguments[0]));
            }
            run(command.split("\t"));
            shutdownHooks.forEach(Runnable::run);
            shutdownHooks.clear();
            printed.writeTo(answers);
            answers.println("\u0004" + (exitCode == null ? 0 : exitCode));
            answers.flush();
            printed.reset();
        }
    }

    static void run(String[] words) throws ReflectiveOperationException {
        Object arguments = Arrays.copyOfRange(words, 1, words.length);
        try {
            Class.forName(words[0]).getMethod("main", String[].class).invoke(null, arguments);
        } catch (InvocationTargetException failure) {
            if (exitCode == null) {
                failure.getCause().printStackTrace();
                exitCode = 1;
            }
        }
    }
}
