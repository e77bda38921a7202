/**
 * Locks between programs on different machines. Start at {@link lockstead.LocksteadClient}.
 *
 * <p>The module is named {@code lockstead}, and depends only on JSpecify's annotations. The jar has
 * its own copies of Jackson's parser and Apache HttpCore, below {@code lockstead.internal}.
 */
@NullMarked
package lockstead;

import org.jspecify.annotations.NullMarked;
