package lockstead.internal;

/**
 * The jar's replacement for HttpCore's {@code ReflectionUtils}: see pom.xml. That class needs the
 * module {@code jdk.net}, which an application on the module path or in a small runtime image may
 * lack. The client sets none of its socket options.
 */
public final class WithoutJdkNet {
  private WithoutJdkNet() {}

  public static boolean supportsKeepAliveOptions() {
    return false;
  }
}
