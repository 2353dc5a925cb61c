import static java.time.temporal.ChronoField.*;

import java.io.*;
import java.nio.charset.StandardCharsets;
import java.text.*;
import java.time.*;
import java.time.format.*;
import java.time.temporal.*;
import java.util.*;
import java.util.concurrent.Callable;

/** Java's side: one line out for each case on standard input, as in the example `date_patterns`. Or its zones. */
public class Judge {
    public static void main(String[] args) throws IOException {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var out = new PrintWriter(System.out, false, StandardCharsets.UTF_8)) {
            if (args.length > 0) {
                listZones(out);
                return;
            }
            for (String line; (line = in.readLine()) != null; ) out.println(outcome(line.split("\u001f", -1)));
        }
    }

    /** A line for each zone: its id and its four names. */
    static void listZones(PrintWriter out) {
        for (String[] zone : DateFormatSymbols.getInstance(Locale.US).getZoneStrings()) {
            boolean isInDatabase = ZoneId.getAvailableZoneIds().contains(zone[0]) && !zone[0].startsWith("SystemV");
            if (isInDatabase) out.println(String.join("|", Arrays.copyOf(zone, 5)));
        }
    }

    static String outcome(String[] columns) {
        Callable<Object> work;
        try {
            work = compile(columns[0], columns[1].equals("print"), columns[2], ZoneId.of(columns[3]), columns[4]);
        } catch (RuntimeException refusal) {
            return "refused " + refusal.getMessage();
        }
        try {
            return "ok " + work.call();
        } catch (Exception failure) {
            return "failed " + failure.getMessage();
        }
    }

    static Callable<Object> compile(String dialect, boolean prints, String pattern, ZoneId zone, String input) {
        if (dialect.equals("Joda")) {
            var format = org.joda.time.format.DateTimeFormat.forPattern(pattern).withLocale(Locale.US);
            return () -> format.withZone(org.joda.time.DateTimeZone.forID(zone.getId())).print(Long.parseLong(input));
        }
        if (dialect.equals("SimpleDateFormat")) {
            var format = new SimpleDateFormat(pattern, Locale.US);
            format.setTimeZone(TimeZone.getTimeZone(zone));
            return () -> prints ? format.format(new Date(Long.parseLong(input))) : format.parse(input).getTime();
        }
        var format = new DateTimeFormatterBuilder().parseCaseInsensitive().appendPattern(pattern)
                .toFormatter(Locale.US);
        if (prints) return () -> format.format(Instant.ofEpochMilli(Long.parseLong(input)).atZone(zone));
        return () -> instant(format.parse(input), zone);
    }

    /** Java's instant, with what the text lacks taken from 1970-01-01T00:00 in the zone. */
    static long instant(TemporalAccessor parsed, ZoneId zone) {
        if (parsed.isSupported(INSTANT_SECONDS)) return Instant.from(parsed).toEpochMilli();

        ZoneId offset = parsed.query(TemporalQueries.offset());
        ZoneId named = Objects.requireNonNullElse(parsed.query(TemporalQueries.zoneId()), zone);
        LocalDate date = date(parsed).plus(parsed.query(DateTimeFormatter.parsedExcessDays()));
        LocalDateTime local = date.atStartOfDay().plus(time(parsed));
        return local.atZone(offset != null ? offset : named).toInstant().toEpochMilli();
    }

    static LocalDate date(TemporalAccessor parsed) {
        LocalDate date = parsed.query(TemporalQueries.localDate());
        if (date != null) return date;

        reject(parsed, "WeekBasedYear", "WeekOfMonth", "QuarterOfYear");
        int year = value(parsed, YEAR, 1970);
        if (!parsed.isSupported(DAY_OF_YEAR)) {
            return LocalDate.of(year, value(parsed, MONTH_OF_YEAR, 1), value(parsed, DAY_OF_MONTH, 1));
        }
        date = LocalDate.ofYearDay(year, parsed.get(DAY_OF_YEAR));
        for (var field : List.of(MONTH_OF_YEAR, DAY_OF_MONTH)) {
            if (value(parsed, field, date.get(field)) != date.get(field)) throw new DateTimeException("conflict");
        }
        return date;
    }

    static Duration time(TemporalAccessor parsed) {
        LocalTime time = parsed.query(TemporalQueries.localTime());
        if (time != null) return Duration.ofNanos(time.toNanoOfDay());

        if (!parsed.isSupported(HOUR_OF_DAY)) reject(parsed, "AmPm");
        time = LocalTime.of(0, value(parsed, MINUTE_OF_HOUR, 0), value(parsed, SECOND_OF_MINUTE, 0),
                value(parsed, NANO_OF_SECOND, 0));
        boolean endsDay = time.equals(LocalTime.MIDNIGHT) && parsed.isSupported(HOUR_OF_DAY)
                && parsed.getLong(HOUR_OF_DAY) == 24;
        return Duration.ofHours(endsDay ? 24 : value(parsed, HOUR_OF_DAY, 0)).plusNanos(time.toNanoOfDay());
    }

    /** Fields that Java has read, but could not use. `isSupported` would also claim those that it can derive. */
    static void reject(TemporalAccessor parsed, String... fields) {
        for (var field : fields) {
            if (parsed.toString().contains(field)) throw new DateTimeException("unresolved " + field);
        }
    }

    static int value(TemporalAccessor parsed, TemporalField field, int absent) {
        return parsed.isSupported(field) ? parsed.get(field) : absent;
    }
}
