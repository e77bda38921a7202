package lockstead;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Future;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLParameters;
import org.apache.hc.core5.concurrent.FutureCallback;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.nio.ClientHttp1IOEventHandlerFactory;
import org.apache.hc.core5.http.impl.nio.ClientHttp1StreamDuplexerFactory;
import org.apache.hc.core5.http.protocol.DefaultHttpProcessor;
import org.apache.hc.core5.http.protocol.RequestContent;
import org.apache.hc.core5.io.CloseMode;
import org.apache.hc.core5.net.Host;
import org.apache.hc.core5.net.NamedEndpoint;
import org.apache.hc.core5.reactor.DefaultConnectingIOReactor;
import org.apache.hc.core5.reactor.IOReactorConfig;
import org.apache.hc.core5.reactor.IOSession;
import org.apache.hc.core5.reactor.ssl.TransportSecurityLayer;
import org.apache.hc.core5.util.Timeout;
import org.jspecify.annotations.Nullable;

/**
 * One I/O thread of Apache HttpCore, with the HTTP/1.1 connections that it serves.
 *
 * <p>The library's own pool is not used. It looks a name up in the calling thread, and can't close
 * the idle connections to one node.
 */
final class TransportConnections {
  /** Nodes close a connection after 75 s of silence, and proxies after a minute. */
  static final long SILENCE_MS_MAX = 30_000;

  private static final Http1Config LIMITS =
      Http1Config.custom().setMaxLineLength(64 << 10).setMaxHeaderCount(200).build();
  private static final IOReactorConfig SOCKETS =
      IOReactorConfig.custom()
          .setIoThreadCount(1)
          .setTcpNoDelay(true)
          .setSoTimeout(Timeout.ofMilliseconds(SILENCE_MS_MAX))
          .build();

  final TransportPool idle = new TransportPool();
  final Descriptors descriptors = new Descriptors();

  private final @Nullable SSLContext tls;
  private final DefaultConnectingIOReactor reactor;
  private @Nullable Thread thread;
  private volatile @Nullable Throwable lastError;

  /** The receiver of a new connection. It is called in the I/O thread. */
  interface Receiver {
    void connected(IOSession session);

    void cannotConnect(Exception cause);
  }

  TransportConnections(@Nullable SSLContext tls, Threads threads) {
    this.tls = tls;
    var http =
        new ClientHttp1StreamDuplexerFactory(
            new DefaultHttpProcessor(new RequestContent()), LIMITS, null);
    reactor =
        new DefaultConnectingIOReactor(
            new ClientHttp1IOEventHandlerFactory(http, null, null),
            SOCKETS,
            loop -> {
              thread = threads.make("io", () -> run(loop));
              return thread;
            },
            null,
            error -> lastError = error,
            null,
            null);
    try {
      reactor.start();
    } catch (OutOfMemoryError noThread) {
      reactor.close(CloseMode.IMMEDIATE);
      throw noThread;
    }
  }

  private void run(Runnable loop) {
    try {
      loop.run();
      reactor.close(CloseMode.IMMEDIATE); // A loop that never began has left its selector open.
    } catch (Throwable e) { // It is logged later, when there may be memory for that.
      lastError = e;
    }
  }

  /** Why the thread has ended, or null while it runs. */
  @Nullable Throwable failure() {
    if (Objects.requireNonNull(thread).isAlive()) {
      return null;
    }
    return Objects.requireNonNullElseGet(lastError, InterruptedException::new);
  }

  /** Begins a connection. To give it up, cancel the future. */
  Future<?> open(TransportEndpoint node, InetAddress address, Receiver receiver) {
    NamedEndpoint name = new Host(node.host.name, node.port());
    FutureCallback<IOSession> callback =
        new FutureCallback<>() {
          @Override
          public void completed(IOSession session) {
            descriptors.noteSettled();
            if (tls != null) {
              ((TransportSecurityLayer) session)
                  .startTls(
                      tls, name, null, (any, engine) -> nameHost(engine, node.host), null, null);
            }
            receiver.connected(session);
          }

          @Override
          public void failed(Exception cause) {
            descriptors.noteSettled();
            receiver.cannotConnect(cause);
          }

          @Override
          public void cancelled() {
            descriptors.noteSettled();
          }
        };
    return reactor.connect(
        name,
        new InetSocketAddress(address, node.port()),
        null,
        Timeout.ofMilliseconds(SILENCE_MS_MAX),
        null,
        callback);
  }

  private static void nameHost(SSLEngine engine, TransportDns host) {
    SSLParameters parameters = engine.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    // On its own, the JDK sends only names with a dot.
    host.serverName().ifPresent(name -> parameters.setServerNames(List.of(name)));
    engine.setSSLParameters(parameters);
  }

  /** The thread closes all its connections as it ends. */
  void close() {
    idle.closeAll();
    reactor.initiateShutdown();
    Objects.requireNonNull(thread).interrupt();
  }
}
