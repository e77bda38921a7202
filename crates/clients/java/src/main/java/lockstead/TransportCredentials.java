package lockstead;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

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
    try (InputStream file = new ByteArrayInputStream(readCertificates(ca))) {
      for (Certificate certificate :
          CertificateFactory.getInstance("X.509").generateCertificates(file)) {
        store.setCertificateEntry("ca-" + store.size(), certificate);
      }
    }
    if (store.size() == 0) {
      throw new CertificateException("the file has none");
    }
    TrustManagerFactory factory =
        TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    factory.init(store);
    return factory.getTrustManagers();
  }

  /** PEM as the JDK wants it, or else the file as it is: the JDK also reads DER. */
  private static byte[] readCertificates(Path ca) throws IOException {
    byte[] bytes;
    try (InputStream file = Files.newInputStream(ca)) {
      bytes = file.readNBytes(CA_FILE_BYTES_MAX + 1);
    }
    if (bytes.length > CA_FILE_BYTES_MAX) {
      throw new IOException("the file is larger than 16 MiB");
    }
    // PEM is ASCII, so this drops byte order marks and also reads UTF-16.
    String text = new String(bytes, ISO_8859_1).replaceAll("[\\x00\\xef\\xbb\\xbf\\xfe\\xff]", "");
    if (!text.contains("-----BEGIN")) {
      return bytes;
    }
    return String.join("\n", text.lines().map(String::strip).toList()).getBytes(ISO_8859_1);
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

  /** No error shows what is in the file. */
  private static String readKey(Path path) {
    // A pasted key may begin with a space, a quote or a byte order mark.
    if (path.toString().matches("[^\\w./\\\\]*(lsk_[^./\\\\]{29,}|eyJ[^/\\\\]{29,})")) {
      throw new IllegalArgumentException(
          "the key file is a key, not a path: put it into LOCKSTEAD_KEY");
    }
    String text;
    try (InputStream file = Files.newInputStream(path)) {
      text = new String(file.readNBytes(KEY_FILE_BYTES_MAX + 1), ISO_8859_1);
    } catch (IOException e) {
      throw new IllegalArgumentException("can't read the key file " + path + ": " + e, e);
    }
    // A key is ASCII, so this drops byte order marks and also reads UTF-16.
    String key = bare(text.replaceAll("[\\x00\\xef\\xbb\\xbf\\xfe\\xff]", ""));
    if (text.length() > KEY_FILE_BYTES_MAX || !key.matches("(lsk_|eyJ)[!-~]*")) {
      throw new IllegalArgumentException(
          "the key file " + path + " holds no key: a key is one word, lsk_... or eyJ...");
    }
    return key;
  }
}
