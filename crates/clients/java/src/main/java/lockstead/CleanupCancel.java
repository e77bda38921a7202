package lockstead;

import java.util.Map;
import org.jspecify.annotations.Nullable;

/** The cancel of an acquire is sent here, through the {@link CleanupQueue}, which repeats it. */
record CleanupCancel(RetryNodes cluster, CleanupQueue queue) {
  /** Ends all that the request ID has at the cluster, except the grant that the caller gets. */
  void send(Claim claim, String requestId, @Nullable Reply granted) {
    Map<String, Object> body = claim.target();
    body.put("request_id", requestId);
    // The program may exit right after this call, so give the cancel a moment.
    long waitMs = 500 + 4 * cluster.roundTripMs();
    if (granted != null) {
      body.put("except_fence", granted.body().number("fence"));
      waitMs = Math.min(waitMs, (granted.deadlineMs() - Clock.nowMs()) / 8);
    }
    queue.add(claim.name(), new Request("/v1/locks/cancel", body, json -> true), waitMs);
  }
}
