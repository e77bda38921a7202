package lockstead;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.LocalTime;
import java.time.ZoneId;
import java.util.TimeZone;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

@EnabledIfEnvironmentVariable(named = "LOCKSTEAD_ENDPOINTS", matches = ".+")
class JobsZoneTest extends AdapterTest {
  private static final LockOptions AT_NINE = LockOptions.defaults().schedule("0 9 * * *");

  @ParameterizedTest
  @ValueSource(strings = {"GMT+8", "UTC-03:00", "+05:30", "+09:30", "Z", "GMT", "UT", "Etc/GMT+8"})
  void anOffsetIsAZone(String id) throws Exception {
    ZoneId zone = ZoneId.of(id);
    var next = client.declareJob(PREFIX + key, AT_NINE.zone(zone), null);
    assertEquals(LocalTime.of(9, 0), next.atZone(zone).toLocalTime());
  }

  @Test
  void aJobWithoutAZoneWarnsIfTheJvmHasAnotherThanItsHost() throws Exception {
    TimeZone before = TimeZone.getDefault();
    TimeZone.setDefault(TimeZone.getTimeZone("Pacific/Chatham"));
    try {
      client.lock(PREFIX + key, AT_NINE).done();
    } finally {
      TimeZone.setDefault(before);
    }
    awaitWarning("the JVM's zone is Pacific/Chatham");
  }

  @ParameterizedTest
  @CsvSource({
    "0 9 * * *, Asia/Tokyo, true",
    "0 9 * * *, Etc/UTC, false",
    "0 9 * * *, Europe/London, true",
    "@hourly, Asia/Tokyo, false",
    "@hourly, Asia/Kolkata, true",
    "0 */15 * * * ?, Asia/Kolkata, false",
    "0 */3 * * *, Asia/Tokyo, false",
    "0 */2 * * *, Asia/Tokyo, true",
    "* * * * MON, Asia/Tokyo, true",
    "@daily, Asia/Tokyo, true"
  })
  void onlyAZoneThatShiftsThePeriodsCounts(String schedule, ZoneId zone, boolean shifts) {
    assertEquals(shifts, JobsZone.giveOtherPeriods(schedule, ZoneId.of("UTC"), zone));
  }
}
