import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Prints what the JDK or RE2/J makes of each case, in the format of lib/regex/examples/regex_verdicts.rs. */
public class Judge {
    /** A text that ends a match which takes exponential time. */
    static class Metered implements CharSequence {
        private final String text;
        private int reads;

        Metered(String text) {
            this.text = text;
        }

        public char charAt(int index) {
            if (++reads > 200_000) {
                throw new IllegalStateException("too much backtracking");
            }
            return text.charAt(index);
        }

        public int length() {
            return text.length();
        }

        public CharSequence subSequence(int start, int end) {
            return text.substring(start, end);
        }

        public String toString() {
            return text;
        }
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            List<String> fields = Arrays.stream(line.split("\t", -1)).map(Judge::decode).toList();
            List<String> texts = fields.subList(3, fields.size());
            try {
                boolean isJava = fields.get(0).equals("java");
                var results = isJava ? java(fields.get(1), fields.get(2), texts) : re2(fields.get(1), texts);
                System.out.println(String.join("\t", results));
            } catch (java.util.regex.PatternSyntaxException | com.google.re2j.PatternSyntaxException invalid) {
                System.out.println("refused");
            } catch (RuntimeException | StackOverflowError crash) {
                System.out.println("gave up");
            }
        }
    }

    static List<String> java(String source, String replacement, List<String> texts) {
        Pattern pattern = Pattern.compile(source);
        var results = new ArrayList<String>();
        for (String text : texts) {
            Matcher whole = pattern.matcher(new Metered(text));
            results.add(whole.matches() ? groups(whole, text) : "");

            var found = new ArrayList<String>();
            for (Matcher matcher = pattern.matcher(new Metered(text)); matcher.find(); ) {
                found.add(groups(matcher, text));
            }
            results.add(String.join(" ", found));
            results.add(Arrays.stream(pattern.split(text, -1)).map(Judge::encode).collect(Collectors.joining(" ")));

            try {
                String first = pattern.matcher(text).replaceFirst(replacement);
                results.add(encode(first) + " " + encode(pattern.matcher(text).replaceAll(replacement)));
            } catch (IllegalArgumentException | IndexOutOfBoundsException invalid) {
                results.add("refused");
            }
        }
        return results;
    }

    static List<String> re2(String source, List<String> texts) {
        var pattern = com.google.re2j.Pattern.compile(source);
        return texts.stream().map(text -> String.valueOf(pattern.matcher(text).matches())).toList();
    }

    static String groups(Matcher matcher, String text) {
        var shown = new StringBuilder("@" + text.substring(0, matcher.start()).getBytes(StandardCharsets.UTF_8).length);
        for (int group = 0; group <= matcher.groupCount(); group++) {
            shown.append(' ').append(matcher.group(group) == null ? "-" : encode(matcher.group(group)));
        }
        return shown.toString();
    }

    static String encode(String text) {
        return text.codePoints().mapToObj(code -> Integer.toHexString(code) + ".").collect(Collectors.joining());
    }

    static String decode(String field) {
        var text = new StringBuilder();
        for (String code : field.isEmpty() ? new String[0] : field.split("\\.")) {
            text.appendCodePoint(Integer.parseInt(code, 16));
        }
        return text.toString();
    }
}
