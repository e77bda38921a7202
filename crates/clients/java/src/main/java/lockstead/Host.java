package lockstead;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.Map;
import java.util.Objects;

/** The facts about this machine and process: its variables, files and labels. */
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
}
