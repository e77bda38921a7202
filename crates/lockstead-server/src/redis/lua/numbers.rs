//! The functions and operators that convert between numbers and strings, as Lua 5.1 has them.
//!
//! There every number is a float, a string that looks like a number counts as one, and a number is written with 14
//! digits. Lua 5.4 would write `10 / 2` as `5.0`, and would compare the arguments of `math.max` as strings.

use mlua::{Lua, LuaString, Table, Value, Variadic};

use super::source::HOOK;

/// The significant digits of a number in a string, and in an argument of a command.
const STRING_DIGITS: usize = 14;
const ARGUMENT_DIGITS: usize = 17;

/// Adds `tonumber`, `tostring`, `math`, `string` and the operators to a script's environment.
pub(super) fn install(lua: &Lua, environment: &Table) -> mlua::Result<()> {
    let to_number = lua.create_function(|lua, (value, base): (Value, Value)| {
        let base = if base.is_nil() { 10 } else { truncated(number(lua, &base)?) };
        match u32::try_from(base) {
            Ok(10) => coerced(lua, &value),
            Ok(base @ 2..=36) => Ok(in_base(&string(lua, &value)?.as_bytes(), base)),
            _ => Err(mlua::Error::runtime("base out of range")),
        }
    })?;
    let to_string = lua.create_function(|lua, value: Value| match value {
        Value::Integer(_) | Value::Number(_) | Value::String(_) => string(lua, &value),
        other => lua.create_string(other.to_string()?),
    })?;
    environment.raw_set("tonumber", to_number)?;
    environment.raw_set("tostring", to_string)?;
    let math = math(lua)?;
    math.raw_set("huge", f64::INFINITY)?;
    environment.raw_set("math", math)?;
    environment.raw_set("string", strings(lua)?)?;
    environment.raw_set(HOOK, hook(lua)?)
}

fn math(lua: &Lua) -> mlua::Result<Table> {
    let rounding = |round: fn(f64) -> f64| lua.create_function(move |lua, value: Value| number(lua, &value).map(round));
    let choosing = |is_better: fn(&f64, &f64) -> bool| {
        lua.create_function(move |lua, (first, rest): (Value, Variadic<Value>)| {
            let better = |best, next| number(lua, next).map(|next| if is_better(&next, &best) { next } else { best });
            rest.iter().try_fold(number(lua, &first)?, better)
        })
    };
    lua.create_table_from([
        ("floor", rounding(f64::floor)?),
        ("ceil", rounding(f64::ceil)?),
        ("min", choosing(f64::lt)?),
        ("max", choosing(f64::gt)?),
    ])
}

/// Makes the table `string`, and gives strings their methods and their arithmetic.
fn strings(lua: &Lua) -> mlua::Result<Table> {
    let mapping = |map: fn(&[u8]) -> Vec<u8>| {
        lua.create_function(move |lua, text: Value| lua.create_string(map(&string(lua, &text)?.as_bytes())))
    };
    let functions = lua.create_table_from([
        ("len", lua.create_function(|lua, text: Value| Ok(float(length(&string(lua, &text)?.as_bytes()))))?),
        ("sub", lua.create_function(substring)?),
        ("lower", mapping(<[u8]>::to_ascii_lowercase)?),
        ("upper", mapping(<[u8]>::to_ascii_uppercase)?),
    ])?;
    let operator = |apply: fn(f64, f64) -> f64| {
        lua.create_function(move |lua, (left, right): (Value, Value)| {
            Ok(apply(number(lua, &left)?, number(lua, &right)?))
        })
    };
    // It has no `__mod`, so that Lua turns to the hook's.
    let metatable = lua.create_table_from([
        ("__add", operator(|left, right| left + right)?),
        ("__sub", operator(|left, right| left - right)?),
        ("__mul", operator(|left, right| left * right)?),
        ("__div", operator(|left, right| left / right)?),
        ("__idiv", operator(|left, right| (left / right).floor())?),
        ("__pow", operator(f64::powf)?),
        ("__unm", operator(|only, _| -only)?),
    ])?;
    metatable.raw_set("__index", &functions)?;
    lua.set_type_metatable::<LuaString>(Some(metatable));
    Ok(functions)
}

fn substring(lua: &Lua, (text, first, last): (Value, Value, Value)) -> mlua::Result<LuaString> {
    let text = string(lua, &text)?.as_bytes();
    let place = |value: &Value| {
        let at = if value.is_nil() { -1 } else { truncated(number(lua, value)?) };
        mlua::Result::Ok(usize::try_from(if at < 0 { at + length(&text) + 1 } else { at }).unwrap_or(0))
    };
    number(lua, &first)?;
    lua.create_string(text.get(place(&first)?.max(1) - 1..place(&last)?.min(text.len())).unwrap_or_default())
}

/// The table that stands between the operands of `..` and `%`. With the one operand that it meets first, it makes a list
/// that has the same metatable. When that list meets the other operand, the result is computed.
fn hook(lua: &Lua) -> mlua::Result<Table> {
    let join = lua.create_function(|lua, (left, right): (Value, Value)| {
        let Some(right) = kept_in(&right)? else { return keep(lua, &left, right) };
        let joined = [&*string(lua, &left)?.as_bytes(), &*string(lua, &right)?.as_bytes()].concat();
        lua.create_string(joined).map(Value::String)
    })?;
    let remainder = lua.create_function(|lua, (left, right): (Value, Value)| {
        let Some(left) = kept_in(&left)? else { return keep(lua, &right, left) };
        let (left, right) = (number(lua, &left)?, number(lua, &right)?);
        Ok(Value::Number(left - (left / right).floor() * right))
    })?;
    let hook = lua.create_table()?;
    hook.set_metatable(Some(lua.create_table_from([("__concat", join), ("__mod", remainder)])?))?;
    Ok(hook)
}

/// A list with one operand, and with the metatable of `hook`.
fn keep(lua: &Lua, hook: &Value, operand: Value) -> mlua::Result<Value> {
    let list = lua.create_sequence_from([operand])?;
    list.set_metatable(hook.as_table().and_then(Table::metatable))?;
    Ok(Value::Table(list))
}

/// The operand in a list that [`keep`] has made. No table that a script has made has a metatable.
fn kept_in(value: &Value) -> mlua::Result<Option<Value>> {
    value.as_table().filter(|table| table.metatable().is_some()).map(|list| list.raw_get(1)).transpose()
}

/// The value of a number. The length of a list is still an integer.
pub(super) fn number_in(value: &Value) -> Option<f64> {
    value.as_number().or(value.as_integer().map(float))
}

/// A number, or a string that reads as one.
fn coerced(lua: &Lua, value: &Value) -> mlua::Result<Option<f64>> {
    let Value::String(text) = value else { return Ok(number_in(value)) };
    // Lua 5.4 would reject `inf` and `nan`, and lose the sign of `-0`. It is needed for hexadecimal numbers.
    let decimal = str::from_utf8(text.as_bytes().trim_ascii()).ok().and_then(|text| text.parse().ok());
    if decimal.is_some() { Ok(decimal) } else { lua.coerce_number(value.clone()) }
}

/// Reads an integer as C's `strtoul` does: a negative one wraps around, and one that is too large gives the greatest.
#[expect(clippy::cast_precision_loss, reason = "Lua 5.1 loses the same precision")]
fn in_base(text: &[u8], base: u32) -> Option<f64> {
    let text = str::from_utf8(text.trim_ascii()).ok()?.to_ascii_lowercase();
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let digits = unsigned.strip_prefix("0x").filter(|_| base == 16).unwrap_or(unsigned);
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(base)) {
        return None;
    }
    let with_sign = |number: u64| if text.starts_with('-') { number.wrapping_neg() } else { number };
    Some(u64::from_str_radix(digits, base).map_or(u64::MAX, with_sign) as f64)
}

fn number(lua: &Lua, value: &Value) -> mlua::Result<f64> {
    coerced(lua, value)?.ok_or_else(|| mlua::Error::runtime(format!("number expected, got {}", value.type_name())))
}

fn string(lua: &Lua, value: &Value) -> mlua::Result<LuaString> {
    match (value, number_in(value)) {
        (Value::String(text), _) => Ok(text.clone()),
        (_, Some(number)) => lua.create_string(with_digits(number, STRING_DIGITS)),
        _ => Err(mlua::Error::runtime(format!("string expected, got {}", value.type_name()))),
    }
}

pub(super) fn as_argument(number: f64) -> String {
    with_digits(number, ARGUMENT_DIGITS)
}

/// Writes a number as C's `%.*g` does.
fn with_digits(number: f64, digits: usize) -> String {
    if !number.is_finite() {
        let sign = if number.is_sign_negative() { "-" } else { "" };
        return format!("{sign}{}", if number.is_nan() { "nan" } else { "inf" });
    }
    let trimmed = |text: &str| {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }.to_owned()
    };
    let scientific = format!("{number:.*e}", digits - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: isize = exponent.parse().unwrap_or(0);
    match (digits - 1).checked_add_signed(-exponent).filter(|_| exponent >= -4) {
        Some(decimals) => trimmed(&format!("{number:.decimals$}")),
        None => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}

#[expect(clippy::cast_precision_loss, reason = "Lua 5.1 loses the same precision")]
pub(super) fn float(number: i64) -> f64 {
    number as f64
}

/// A number without its decimals. One that has no such integer gives the lowest, as in Redis on x86-64.
#[expect(clippy::cast_possible_truncation, reason = "Redis cuts the decimals off too")]
pub(super) fn truncated(number: f64) -> i64 {
    if number < float(i64::MAX) { number as i64 } else { i64::MIN }
}

fn length(text: &[u8]) -> i64 {
    text.len().try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_in_c() {
        let numbers = [5.0, -0.0, 100.0, 0.1, 1e-5, 1e14, 99_999_999_999_999.9, 2.0 / 3.0, 1e100, f64::NEG_INFINITY];
        let expected = ["5", "-0", "100", "0.1", "1e-05", "1e+14", "1e+14", "0.66666666666667", "1e+100", "-inf"];
        assert_eq!(numbers.map(|number| with_digits(number, STRING_DIGITS)), expected);
        assert_eq!([0.1, 1e15].map(as_argument), ["0.10000000000000001", "1000000000000000"]);
    }
}
