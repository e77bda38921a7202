import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;

/** Runs the shop as an application server does, and fails unless its class loader is then freed. */
class Redeploy {
  public static void main(String[] arguments) throws Exception {
    ReferenceQueue<ClassLoader> freed = new ReferenceQueue<>();
    Reference<ClassLoader> loader = new WeakReference<>(deploy(arguments[0], arguments[1]), freed);
    for (int round = 0; round < 50; round++) {
      System.gc();
      if (freed.remove(200) == loader) {
        return;
      }
    }
    throw new AssertionError("the class loader is still in use");
  }

  private static ClassLoader deploy(String jar, String classes) throws Exception {
    URL[] path = {Path.of(jar).toUri().toURL(), Path.of(classes).toUri().toURL()};
    try (var loader = new URLClassLoader(path)) {
      Thread.currentThread().setContextClassLoader(loader);
      loader
          .loadClass("shop.Shop")
          .getMethod("main", String[].class)
          .invoke(null, (Object) new String[0]);
      Thread.currentThread().setContextClassLoader(null);
      return loader;
    }
  }
}
