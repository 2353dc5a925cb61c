import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.Arrays;
import org.apache.kafka.common.utils.Exit;

/**
 * Kafka's command line tools in one JVM, which starts faster than twenty. Reads a command a line: a class and its
 * arguments, separated by tabs. Prints what the tool prints, then a line of an end-of-transmission character and the
 * tool's exit code.
 */
public class Tools {
    /** With what the tool has wanted to exit: what it does when it finds that it has not, does not count. */
    static Integer exitCode;

    /** A tool wants to exit. */
    static final class Ended extends Error {
    }

    public static void main(String[] arguments) throws Exception {
        Exit.setExitProcedure((status, message) -> {
            exitCode = exitCode == null ? status : exitCode;
            throw new Ended();
        });
        PrintStream answers = System.out;
        // One stream for all of them: Scala's console keeps the first that it sees.
        ByteArrayOutputStream printed = new ByteArrayOutputStream();
        System.setOut(new PrintStream(printed, true));
        System.setErr(System.out);
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String command = commands.readLine(); command != null; command = commands.readLine()) {
            exitCode = null;
            run(command.split("\t"));
            answers.print(printed);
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
