/** The adapter for Spring Integration 6 and 7. The application brings that library. */
@NullMarked
package lockstead.spring;

import org.jspecify.annotations.NullMarked;
