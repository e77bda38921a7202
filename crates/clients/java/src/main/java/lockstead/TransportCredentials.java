package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.util.Collection;
import java.util.List;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import org.jspecify.annotations.Nullable;

/** The API key, and the certificates to trust. */
final class TransportCredentials {
  // A JWT has up to 8,192 bytes. The rest is for a BOM, quotes and a line end.
  private static final int KEY_FILE_BYTES_MAX = 8_192 + 64;
  private static final int CA_FILE_BYTES_MAX = 16 << 20;
  private static final String NOT_PEM = "the file must hold certificates as PEM in UTF-8";

  private final @Nullable Path keyFile;
  private final @Nullable Path ca;
  private final boolean isHttps;
  private volatile String key;

  /** An option wins over both variables, and LOCKSTEAD_KEY over LOCKSTEAD_KEY_FILE. */
  TransportCredentials(
      boolean isHttps,
      @Nullable String givenKey,
      @Nullable Path givenFile,
      @Nullable Path givenCa) {
    this.isHttps = isHttps;
    String plainKey = bare(givenKey != null ? givenKey : Host.environment("LOCKSTEAD_KEY"));
    Path fileOfEnvironment =
        givenKey == null && plainKey.isEmpty() ? pathIn("LOCKSTEAD_KEY_FILE") : null;
    if (givenFile == null && fileOfEnvironment != null && !isHttps) {
      Log.warn("LOCKSTEAD_KEY_FILE is ignored: a key is only sent over https");
      fileOfEnvironment = null;
    }
    keyFile = givenFile != null ? givenFile : fileOfEnvironment;
    ca = givenCa != null ? givenCa : pathIn("LOCKSTEAD_CA");
    key = keyFile != null ? readKey(keyFile) : plainKey;
    if (!key.isEmpty() && !isHttps) {
      throw new IllegalArgumentException("a key is only sent over https: use https:// endpoints");
    }
    if (!key.chars().allMatch(c -> c > ' ' && c <= '~')) {
      throw new IllegalArgumentException("the key has spaces, or characters that are not ASCII");
    }
  }

  /** Empty if there is none. */
  String key() {
    return key;
  }

  /** Reads the key file again, and returns whether there is another key to try. */
  boolean replace(String refused) {
    if (keyFile != null && Files.isRegularFile(keyFile)) { // A pipe can be read only once.
      try {
        key = readKey(keyFile);
      } catch (IllegalArgumentException e) {
        Log.warnOnce(String.valueOf(e.getMessage()));
      }
    }
    return !key.equals(refused);
  }

  /**
   * Anybody can get a certificate that the system trusts, so only a CA of our own vouches for an
   * address.
   */
  boolean mayUseOtherAddresses() {
    return !isHttps || ca != null;
  }

  /** Null without https. */
  @Nullable SSLContext tls() {
    if (!isHttps) {
      return null;
    }
    try {
      if (ca == null) {
        return SSLContext.getDefault();
      }
      refuseKeyAsPath("the CA file", ca);
      SSLContext context = SSLContext.getInstance("TLS");
      context.init(new KeyManager[0], trusting(ca), null);
      return context;
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException(
          "can't load the certificates of " + (ca != null ? ca : "the system") + ": " + e, e);
    }
  }

  private static TrustManager[] trusting(Path ca) throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    for (Certificate certificate : readCertificates(ca)) {
      store.setCertificateEntry("ca-" + store.size(), certificate);
    }
    TrustManagerFactory factory =
        TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  private static Collection<? extends Certificate> readCertificates(Path ca) throws IOException {
    byte[] bytes = read(ca, CA_FILE_BYTES_MAX + 1);
    if (bytes.length > CA_FILE_BYTES_MAX) {
      throw new IOException("the file is larger than 16 MiB");
    }
    String text = decode(bytes);
    List<String> lines = text.lines().map(String::strip).toList();
    try {
      var pem = new ByteArrayInputStream(String.join("\n", lines).getBytes(UTF_8));
      var certificates = CertificateFactory.getInstance("X.509").generateCertificates(pem);
      // The JDK silently skips a block in UTF-16 or DER, which have zero bytes.
      if (certificates.isEmpty() || text.contains("\0")) {
        throw new IOException(NOT_PEM);
      }
      return certificates;
    } catch (CertificateException e) {
      throw new IOException(NOT_PEM + ": " + e.getMessage(), e);
    }
  }

  private static byte[] read(Path path, int bytesMax) throws IOException {
    try (InputStream file = Files.newInputStream(path)) {
      return file.readNBytes(bytesMax);
    }
  }

  /** Drops all byte order marks, because {@code cat} leaves them in the middle of a bundle. */
  private static String decode(byte[] bytes) {
    return new String(bytes, UTF_8).replace("\ufeff", "");
  }

  private static @Nullable Path pathIn(String variable) {
    String path = Host.environment(variable);
    try {
      return path.isEmpty() ? null : Path.of(path);
    } catch (InvalidPathException e) { // Its message shows the value, which may be a key.
      throw new IllegalArgumentException(variable + " is not the path of a file: " + e.getReason());
    }
  }

  /** The key without the quotes and spaces around it. */
  private static String bare(String key) {
    return key.replaceAll("[\"']", "").strip();
  }

  private static void refuseKeyAsPath(String what, Path path) {
    // A pasted key may begin with a space, a quote or a byte order mark.
    if (path.toString().matches("(?s)[^\\w./\\\\]*lsk_[^./\\\\]{29,}|.*\\beyJ[^/\\\\]{29,}")) {
      throw new IllegalArgumentException(what + " is a key, not a path: put it into LOCKSTEAD_KEY");
    }
  }

  /** No error shows what is in the file. */
  private static String readKey(Path path) {
    refuseKeyAsPath("the key file", path);
    byte[] bytes;
    try {
      bytes = read(path, KEY_FILE_BYTES_MAX + 1);
    } catch (IOException e) {
      throw new IllegalArgumentException("can't read the key file " + path + ": " + e, e);
    }
    String key = bare(decode(bytes));
    if (bytes.length > KEY_FILE_BYTES_MAX || !key.matches("(lsk_|eyJ)[!-~]*")) {
      throw new IllegalArgumentException(
          "the key file " + path + " holds no key: a key is one word in UTF-8, lsk_... or eyJ...");
    }
    return key;
  }
}
