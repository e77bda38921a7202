package lockstead;

import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Comparator;
import java.util.stream.Stream;

/** The names and offsets of the JVM's time zones. */
final class TimeZones {
  private TimeZones() {}

  /** A bare offset, such as GMT+8, gets the name of a zone that has it all year: Etc/GMT-8. */
  static String nameOf(ZoneId zone) {
    if (!zone.getId().matches("Z|UT|(GMT|UTC?)?[+-].*")) {
      return zone.getId();
    }
    ZoneId offset = zone.normalized();
    if (offset.equals(ZoneOffset.UTC)) {
      return "UTC";
    }
    return ZoneId.getAvailableZoneIds().stream()
        .filter(name -> name.contains("/"))
        .sorted(
            Comparator.comparing((String name) -> !name.startsWith("Etc/"))
                .thenComparing(name -> name))
        .filter(
            name -> comingYear().allMatch(day -> minutesApart(ZoneId.of(name), offset, day) == 0))
        .findFirst()
        .orElse(zone.getId());
  }

  static Stream<Instant> comingYear() {
    return Stream.iterate(Instant.now(), day -> day.plus(Duration.ofDays(1))).limit(366);
  }

  static int minutesApart(ZoneId one, ZoneId other, Instant at) {
    return (one.getRules().getOffset(at).getTotalSeconds()
            - other.getRules().getOffset(at).getTotalSeconds())
        / 60;
  }
}
