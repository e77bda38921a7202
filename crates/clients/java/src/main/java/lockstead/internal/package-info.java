/** Not part of the API: any release may change or remove what is in here. */
@NullMarked
package lockstead.internal;

import org.jspecify.annotations.NullMarked;
