package lockstead;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.locks.ReentrantLock;
import org.jspecify.annotations.Nullable;

/**
 * The process's releases that may still reach the cluster. Until one does, an acquire with the
 * hold's owner gets the same token, and the release would end that hold under its new caller.
 *
 * <ol>
 *   <li>A release is noted before it is sent, unless its hold is known to have no owner. So none
 *       has a job's result.
 *   <li>A note is dropped only if the call that made it is answered. After a repeat it stays,
 *       because another acquire may have been granted the token before that.
 * </ol>
 */
final class LateReleases {
  private static final int COUNT_MAX = 10_000;
  private static final ReentrantLock LOCK = new ReentrantLock();

  /** The oldest comes first. */
  private static final Set<Note> NOTES = new LinkedHashSet<>();

  /** It has the name, because the answer for a wrong name says nothing about the token. */
  private record Note(String name, String token) {
    // These are written out for the same reason as in Claim.Terms.
    @Override
    public boolean equals(@Nullable Object other) {
      return other instanceof Note note && note.name.equals(name) && note.token.equals(token);
    }

    @Override
    public int hashCode() {
      return token.hashCode();
    }
  }

  private LateReleases() {}

  /** Runs the release of a token whose hold may have an owner. */
  static void send(String name, String token, Runnable release) {
    Note note = new Note(name, token);
    boolean isNew = add(note);
    boolean isAnswered = false;
    try {
      release.run();
      isAnswered = true;
    } catch (NotHolderException e) {
      isAnswered = true;
      throw e;
    } finally {
      if (isNew && isAnswered) {
        remove(note);
      }
    }
  }

  /** Whether a release could end the hold with these names and this token. */
  static boolean mayEnd(List<String> names, String token) {
    LOCK.lock();
    try {
      return names.stream().anyMatch(name -> NOTES.contains(new Note(name, token)));
    } finally {
      LOCK.unlock();
    }
  }

  private static boolean add(Note note) {
    LOCK.lock();
    try {
      boolean isNew = NOTES.add(note);
      if (NOTES.size() > COUNT_MAX) {
        NOTES.remove(NOTES.iterator().next());
      }
      return isNew;
    } finally {
      LOCK.unlock();
    }
  }

  private static void remove(Note note) {
    LOCK.lock();
    try {
      NOTES.remove(note);
    } finally {
      LOCK.unlock();
    }
  }
}
