/** Locks between programs on different machines. Start at {@link lockstead.LocksteadClient}. */
@NullMarked
package lockstead;

import org.jspecify.annotations.NullMarked;
