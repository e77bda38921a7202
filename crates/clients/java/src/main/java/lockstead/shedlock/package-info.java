/** The adapter for ShedLock. The application brings that library. */
@NullMarked
package lockstead.shedlock;

import org.jspecify.annotations.NullMarked;
