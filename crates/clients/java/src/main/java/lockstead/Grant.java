package lockstead;

import java.time.Instant;
import java.util.List;
import java.util.Optional;

/** A lock that was granted, with its token. Nothing renews it. */
public final class Grant {
  private final Json json;

  Grant(Json json) {
    this.json = json;
  }

  /** The lock. For a pool, it is the one that was granted. */
  public String name() {
    return json.string("name");
  }

  /** All locks that were taken together, in the order given. */
  public List<String> names() {
    return json.has("names") ? json.list("names", String.class) : List.of(name());
  }

  /** The secret that renews and releases the lock. */
  public String token() {
    return json.string("token");
  }

  /** The fencing token. It rises with every grant. */
  public long fence() {
    return json.number("fence");
  }

  Optional<Instant> period() {
    return json.instant("period");
  }

  @Override
  public String toString() {
    return "Grant[" + Text.quote(name()) + ", fence " + fence() + "]";
  }
}
