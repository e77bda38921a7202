package lockstead;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.ZoneId;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The facts about this machine and process that go into requests: labels and the time zone. */
final class Host {
  private static final int FILE_BYTES_MAX = 256 << 10;

  private Host() {}

  static String environment(String name) {
    return Objects.requireNonNullElse(System.getenv(name), "").strip();
  }

  /** The start of a file, with one character for each byte, or nothing if it can't be read. */
  static String read(String path) {
    // Unlike a channel, this stream also works in a thread that was interrupted.
    try (InputStream file = new FileInputStream(path)) {
      return new String(file.readNBytes(FILE_BYTES_MAX), ISO_8859_1);
    } catch (IOException e) {
      return "";
    }
  }

  static Map<String, String> labels() {
    // The main class or the jar, and then the arguments, which may be secret.
    String main = System.getProperty("sun.java.command", "java").split(" ", 2)[0];
    String program = main.substring(Math.max(main.lastIndexOf('/'), main.lastIndexOf('\\')) + 1);
    return Map.of(
        "host", name(), "pid", Long.toString(ProcessHandle.current().pid()), "program", program);
  }

  private static String name() {
    String name = read("/proc/sys/kernel/hostname").strip();
    try {
      return name.isEmpty() ? InetAddress.getLocalHost().getHostName() : name;
    } catch (UnknownHostException e) {
      return environment("HOSTNAME");
    }
  }

  /**
   * The fields {@code zone} and {@code zone_rule} for the time zone that cron uses on this host.
   */
  static Map<String, String> zone() {
    String given = environment("TZ").replaceFirst("^:", "");
    if (!given.isEmpty() && !given.equals("/etc/localtime")) {
      return Map.of("zone", zoneName(given));
    }
    String file = read("/etc/localtime");
    if (file.isEmpty()) { // Windows has no such file, and a container without one runs in UTC.
      return Map.of("zone", ZoneId.systemDefault().getId());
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
      return link.contains("zoneinfo") ? link : read("/etc/timezone").strip();
    } catch (IOException e) {
      return read("/etc/timezone").strip();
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
