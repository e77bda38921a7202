package lockstead;

import java.io.ByteArrayOutputStream;
import java.io.Serializable;
import java.time.DateTimeException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.LongSupplier;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.ObjectReadContext;
import tools.jackson.core.ObjectWriteContext;
import tools.jackson.core.json.JsonFactory;
import tools.jackson.core.util.JsonRecyclerPools;

/**
 * A JSON object. A field that is missing or has another type reads as empty, zero or false, so each
 * {@link Request} checks the fields that it needs.
 */
final class Json implements Serializable {
  static final Json EMPTY = new Json(Map.of());

  private static final long serialVersionUID = 1;
  // The default pool keeps buffers per thread, which is wasted on virtual threads.
  private static final JsonFactory FACTORY =
      JsonFactory.builder().recyclerPool(JsonRecyclerPools.newBoundedPool(16)).build();

  @SuppressWarnings("serial") // It has only strings, numbers, booleans, lists and Json.
  private final Map<String, Object> fields;

  private Json(Map<String, Object> fields) {
    this.fields = fields;
  }

  static Json of(String name, String value) {
    return new Json(Map.of(name, value));
  }

  /** Returns null unless the bytes are exactly one object. */
  static @Nullable Json parse(byte[] bytes) {
    try (JsonParser parser = FACTORY.createParser(ObjectReadContext.empty(), bytes)) {
      boolean isObject = parser.nextToken() == JsonToken.START_OBJECT;
      return isObject && read(parser) instanceof Json json && parser.nextToken() == null
          ? json
          : null;
    } catch (JacksonException _) {
      return null;
    }
  }

  private static @Nullable Object read(JsonParser parser) {
    return switch (parser.currentToken()) {
      case START_OBJECT -> {
        Map<String, Object> fields = new LinkedHashMap<>();
        for (String name; (name = parser.nextName()) != null; ) {
          parser.nextToken();
          Object value = read(parser);
          if (value != null) {
            fields.put(name, value);
          }
        }
        yield new Json(fields);
      }
      case START_ARRAY -> {
        List<@Nullable Object> items = new ArrayList<>();
        while (parser.nextToken() != JsonToken.END_ARRAY) {
          items.add(read(parser));
        }
        yield items;
      }
      case VALUE_STRING -> parser.getString();
      case VALUE_NUMBER_INT, VALUE_NUMBER_FLOAT -> parser.getNumberValue();
      case VALUE_TRUE, VALUE_FALSE -> parser.getBooleanValue();
      default -> null;
    };
  }

  static byte[] encode(Map<String, ?> fields) {
    ByteArrayOutputStream bytes = new ByteArrayOutputStream(256);
    try (JsonGenerator generator = FACTORY.createGenerator(ObjectWriteContext.empty(), bytes)) {
      write(generator, fields);
    }
    return bytes.toByteArray();
  }

  private static void write(JsonGenerator generator, Object value) {
    switch (value) {
      case Map<?, ?> fields -> {
        generator.writeStartObject();
        for (Map.Entry<?, ?> field : fields.entrySet()) {
          generator.writeName((String) field.getKey());
          write(generator, field.getValue());
        }
        generator.writeEndObject();
      }
      case List<?> items -> {
        generator.writeStartArray();
        for (Object item : items) {
          write(generator, item);
        }
        generator.writeEndArray();
      }
      case LongSupplier number -> generator.writeNumber(number.getAsLong());
      case Number number -> generator.writeNumber(number.toString());
      case Boolean flag -> generator.writeBoolean(flag);
      default -> generator.writeString((String) value);
    }
  }

  @Nullable Object get(String name) {
    return fields.get(name);
  }

  boolean has(String name) {
    return fields.containsKey(name);
  }

  boolean flag(String name) {
    return get(name) instanceof Boolean flag && flag;
  }

  long number(String name) {
    return get(name) instanceof Number number ? number.longValue() : 0;
  }

  String string(String name) {
    return optional(name).orElse("");
  }

  Optional<String> optional(String name) {
    return get(name) instanceof String string ? Optional.of(string) : Optional.empty();
  }

  Optional<Instant> instant(String name) {
    try {
      return optional(name).map(Instant::parse);
    } catch (DateTimeException e) {
      return Optional.empty();
    }
  }

  Json object(String name) {
    return get(name) instanceof Json object ? object : EMPTY;
  }

  <T> List<T> list(String name, Class<T> type) {
    List<?> items = get(name) instanceof List<?> list ? list : List.of();
    return items.stream().filter(type::isInstance).map(type::cast).toList();
  }

  Map<String, String> strings() {
    return fields.keySet().stream()
        .collect(Collectors.toUnmodifiableMap(name -> name, this::string));
  }
}
