package lockstead;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * The locks and the terms that an acquire asks for, checked.
 *
 * @param names in the user's order
 * @param isPool whether any one of the names will do
 */
record Claim(List<String> names, boolean isPool, LockOptions options) {
  private static final int POOL_SIZE_MAX = 64;

  /**
   * Acquires with an owner get the same token if this is equal. An exclusive lock is 1 permit of 1.
   */
  record Terms(String owner, Set<String> names, long permits, long limit) {
    // Once a record's generated equals has run, the JDK keeps its class loader through a soft
    // reference, and a redeployed application stays in memory. So the client never calls one.
    @Override
    public boolean equals(@Nullable Object other) {
      return other instanceof Terms terms && terms.parts().equals(parts());
    }

    @Override
    public int hashCode() {
      return parts().hashCode();
    }

    private List<?> parts() {
      return List.of(owner, names, permits, limit);
    }
  }

  /**
   * The cluster checks all that it can see. These are the rules that it can't, or can't name by our
   * options.
   */
  Claim {
    boolean keeps = options.keepMs() > 0;
    boolean isJob = options.has("schedule");
    require(isJob || !(options.has("zone") || options.has("at")), "zone and at need a schedule");
    require(
        !keeps || !(isJob || isPool || !options.isExclusive()),
        "keep needs an exclusive lock, without a schedule or a pool");
    if (isPool) {
      require(
          !names.isEmpty() && names.size() <= POOL_SIZE_MAX,
          "a pool needs at least one lock, and has at most 64");
      require(Set.copyOf(names).size() == names.size(), "the locks of a pool must be different");
      require(options.also().isEmpty(), "also can't be used with a pool");
      require(!isJob && !options.has("owner"), "a schedule or an owner can't be used with a pool");
    }
  }

  static Claim of(String name, LockOptions options) {
    return new Claim(
        Stream.concat(Stream.of(Objects.requireNonNull(name)), options.also().stream()).toList(),
        false,
        options);
  }

  static Claim anyOf(List<String> pool, LockOptions options) {
    return new Claim(List.copyOf(pool), true, options);
  }

  static void require(boolean condition, String message) {
    if (!condition) {
      throw new IllegalArgumentException(message);
    }
  }

  String name() {
    return names.get(0);
  }

  /** A new body with only the field that names the locks. */
  Map<String, Object> target() {
    Map<String, Object> body = new HashMap<>();
    boolean isSingle = !isPool && names.size() == 1;
    body.put(isSingle ? "name" : isPool ? "any_of" : "names", isSingle ? name() : names);
    return body;
  }

  Terms terms() {
    Map<String, Object> fields = options.fields();
    long limit = options.has("mode") ? Long.MAX_VALUE : (Long) fields.getOrDefault("limit", 1L);
    return new Terms(
        (String) fields.getOrDefault("owner", ""),
        Set.copyOf(names),
        (Long) fields.getOrDefault("permits", 1L),
        limit);
  }

  /**
   * Whether so many callers with this claim surely leave no room for another. Those with one owner
   * share their hold.
   */
  boolean isFilledBy(int callers) {
    return !options.has("owner") && terms().limit() <= callers / (isPool ? names.size() : 1);
  }
}
