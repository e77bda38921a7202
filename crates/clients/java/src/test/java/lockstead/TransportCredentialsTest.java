package lockstead;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.security.KeyStore;
import java.util.Base64;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The encodings of key files and CA files. */
class TransportCredentialsTest {
  private Path file;
  private byte[] der;
  private String pem;

  @BeforeEach
  void takeACaOfTheJvm(@TempDir Path folder) throws Exception {
    file = folder.resolve("file");
    TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
    factory.init((KeyStore) null);
    der = ((X509TrustManager) factory.getTrustManagers()[0]).getAcceptedIssuers()[0].getEncoded();
    String body = Base64.getMimeEncoder().encodeToString(der);
    pem = "-----BEGIN CERTIFICATE-----\r\n" + body + "\r\n-----END CERTIFICATE-----\r\n";
  }

  @ParameterizedTest
  @ValueSource(strings = {"UTF-16", "x-UTF-16LE-BOM", "UTF-16LE", "UTF-16BE"})
  void utf16IsRefused(String charset) throws Exception {
    Files.write(file, "lsk_secret\r\n".getBytes(charset));
    assertRefused(() -> new TransportCredentials(true, null, file, null));
    assertRefusedAloneAndInABundle(pem.getBytes(charset));
  }

  @Test
  void derIsRefused() throws Exception {
    assertRefusedAloneAndInABundle(der);
  }

  private void assertRefusedAloneAndInABundle(byte[] ca) throws Exception {
    Files.write(file, ca);
    assertRefused(this::loadCa);
    Files.writeString(file, pem);
    Files.write(file, ca, StandardOpenOption.APPEND);
    assertRefused(this::loadCa);
  }

  private void loadCa() {
    new TransportCredentials(true, "", null, file).tls();
  }

  private void assertRefused(Executable load) {
    String message = assertThrows(IllegalArgumentException.class, load).getMessage();
    assertTrue(message.contains(file.toString()) && message.contains("UTF-8"), message);
    assertFalse(message.contains("secret"), message);
  }
}
