package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

/** Compiles and runs the README's examples that make a client of their own. */
@EnabledIfEnvironmentVariable(named = "LOCKSTEAD_ENDPOINTS", matches = ".+")
class ReadmeTest extends ClusterTest {
  private static final String PROGRAM =
      """
      %s
      public class Example {
        static void stopWork() {}
        static void save(long fence) { System.out.println("worked"); }
        static void makeReport() { save(0); }
        static void show(Object leader) { save(0); System.exit(0); }
        public static void main(String[] arguments) throws Exception { %s }
      }
      """;

  @Test
  void theExamplesWork(@TempDir Path folder) throws Exception {
    Matcher block =
        Pattern.compile("```java\n((?:import .*\n)+)(\n(?:var .*\n)?try \\(var client (?s:.*?))```")
            .matcher(Files.readString(Path.of("README.md")));
    int count = 0;
    for (; block.find(); count++) {
      String body = block.group(2).replace("jobs/nightly", name);
      Path source =
          Files.writeString(
              folder.resolve("Example.java"), PROGRAM.formatted(block.group(1), body));
      String launcher = ProcessHandle.current().info().command().orElseThrow();
      Process example =
          new ProcessBuilder(
                  launcher,
                  "-XX:TieredStopAtLevel=1",
                  "-cp",
                  System.getProperty("java.class.path"),
                  source.toString())
              .redirectErrorStream(true)
              .start();
      String output = new String(example.getInputStream().readAllBytes(), UTF_8);
      assertTrue(example.waitFor() == 0 && output.contains("worked"), body + output);
    }
    assertEquals(4, count);
  }
}
