package lockstead;

import static lockstead.TimeZones.comingYear;
import static lockstead.TimeZones.minutesApart;
import static lockstead.TimeZones.nameOf;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.DateTimeException;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** The time zone of a scheduled job, as a node wants it: by its IANA name. */
final class JobsZone {
  private static final int HOUR_MINUTES = 60;
  private static final int DAY_HOURS = 24;

  /** The standard offset in a POSIX rule. It counts westwards. */
  private static final Pattern RULE_OFFSET =
      Pattern.compile("(?:<[^>]*>|[A-Za-z]+)([+-]?)(\\d{1,2})(?::(\\d\\d))?");

  private JobsZone() {}

  /**
   * The fields to add to a request for a job. The JVM's timers follow its own zone, so this warns
   * if that matters.
   */
  static Map<String, String> defaultFor(String job, LockOptions options) {
    if (options.has("zone")) {
      return Map.of();
    }
    Map<String, String> fields = ofHost();
    ZoneId ofJvm = ZoneId.systemDefault();
    try {
      ZoneId ofHost = meaningOf(fields, ofJvm);
      if (giveOtherPeriods(String.valueOf(options.fields().get("schedule")), ofHost, ofJvm)) {
        Log.warnOnce(
            "the job "
                + Text.quote(job)
                + " has no zone, so its periods follow this host's zone "
                + ofHost
                + ", but the JVM's zone is "
                + ofJvm
                + ". Runs may be skipped: set the option zone to that of the job's timer");
      }
    } catch (DateTimeException e) {
      Log.debug("the JVM doesn't know this host's time zone, so it can't be compared with its own");
    }
    return fields;
  }

  /**
   * The host's zone by its name. If its rule shows that name to be wrong, it is the JVM's if that
   * fits, or else an offset.
   */
  private static ZoneId meaningOf(Map<String, String> fields, ZoneId ofJvm) {
    ZoneId named = ZoneId.of(fields.get("zone"));
    Matcher rule = RULE_OFFSET.matcher(fields.getOrDefault("zone_rule", ""));
    if (!rule.lookingAt()) {
      return named;
    }
    int minutes =
        HOUR_MINUTES * Integer.parseInt(rule.group(2))
            + (rule.group(3) == null ? 0 : Integer.parseInt(rule.group(3)));
    ZoneId offset =
        ZoneOffset.ofTotalSeconds(60 * (rule.group(1).equals("-") ? minutes : -minutes));
    return Stream.of(named, ofJvm)
        .filter(zone -> comingYear().anyMatch(day -> minutesApart(zone, offset, day) == 0))
        .findFirst()
        .orElse(offset);
  }

  /**
   * Only a node parses schedules. So this knows just the even steps of minutes and hours, and else
   * says that any shift matters.
   */
  static boolean giveOtherPeriods(String schedule, ZoneId one, ZoneId other) {
    int cycleMinutes = cycleMinutes(schedule);
    return !one.equals(other)
        && comingYear().anyMatch(day -> minutesApart(one, other, day) % cycleMinutes != 0);
  }

  /** A time after which the schedule surely repeats. */
  private static int cycleMinutes(String schedule) {
    String[] fields = schedule.strip().replace("@hourly", "0 * * * *").split("\\s+", -1);
    int minute = fields.length > 5 ? 1 : 0; // Seconds may come first.
    if (fields.length < 5
        || !Arrays.stream(fields).skip(minute + 2L).allMatch(field -> field.matches("[*?]"))) {
      return Integer.MAX_VALUE;
    }
    int hours = stepOf(fields[minute + 1], DAY_HOURS);
    return hours > 1 ? hours * HOUR_MINUTES : stepOf(fields[minute], HOUR_MINUTES);
  }

  private static int stepOf(String field, int range) {
    if (field.equals("*")) {
      return 1;
    }
    int step = field.matches("[*0]/[1-9]\\d?") ? Integer.parseInt(field.substring(2)) : range;
    return range % step == 0 ? step : range;
  }

  /**
   * The fields {@code zone} and {@code zone_rule} for the time zone that cron uses on this host.
   */
  private static Map<String, String> ofHost() {
    String given = Host.environment("TZ").replaceFirst("^:", "");
    if (!given.isEmpty() && !given.equals("/etc/localtime")) {
      return Map.of("zone", zoneName(given));
    }
    String file = Host.read("/etc/localtime");
    if (file.isEmpty()) { // Windows has no such file, and a container without one runs in UTC.
      return Map.of("zone", nameOf(ZoneId.systemDefault()));
    }
    // The name is a guess, because a container often has one zone's file under the name of another.
    // The node checks it against the rule in the file's last line (RFC 8536, section 3.3).
    String name = zoneName(guessZone());
    Matcher rule = Pattern.compile("\n([ -~]{1,128})\n\\z").matcher(file);
    return rule.find() ? Map.of("zone", name, "zone_rule", rule.group(1)) : Map.of("zone", name);
  }

  private static String guessZone() {
    try {
      String link = Files.readSymbolicLink(Path.of("/etc/localtime")).toString();
      return link.contains("zoneinfo") ? link : Host.read("/etc/timezone").strip();
    } catch (IOException e) {
      return Host.read("/etc/timezone").strip();
    }
  }

  private static String zoneName(String nameOrPath) {
    String name = nameOrPath.replaceFirst("^.*zoneinfo[^/]*/(posix/|right/)?", "");
    if (!name.matches("[A-Za-z_-]+|[A-Za-z]+(/[\\w+-]+)+|[CEMP]ST\\d[CEMP]DT")) {
      throw new IllegalArgumentException(
          "the time zone of this host is unknown: set the option zone");
    }
    return name;
  }
}
