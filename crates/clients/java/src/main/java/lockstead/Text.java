package lockstead;

/** Text for messages and logs. */
final class Text {
  private static final int LENGTH_MAX = 1_200;

  private Text() {}

  /** One line of limited length, without control characters. */
  static String plain(String text) {
    String cut = text.length() > LENGTH_MAX ? text.substring(0, LENGTH_MAX) + "..." : text;
    return cut.replaceAll("[\\p{Cc}\\p{Cf}\\p{Zl}\\p{Zp}]", "?");
  }

  static String quote(String text) {
    return '"' + plain(text) + '"';
  }

  static String length(long ms) {
    long seconds = ms / 1_000;
    if (seconds >= 3_600) {
      return seconds / 3_600 + " h " + seconds / 60 % 60 + " min";
    }
    return seconds > 0 ? seconds + " s" : ms + " ms";
  }
}
