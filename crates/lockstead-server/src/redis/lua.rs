//! One evaluation of a script, in a fresh Lua state that can reach nothing but its draft.
//!
//! Invariant: a script can't escape its limits. They are checked between Lua instructions, no function of the
//! environment runs for long, and none catches an error.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use mlua::chunk::ChunkMode;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, Variadic, VmState};
use rustix::time::{ClockId, clock_gettime};

use super::draft::Draft;
use super::failure::Failure;
use super::resp::Reply;

const INSTRUCTIONS_MAX: u32 = 10_000;
/// The limits are checked after this many instructions. It is low, because comparing two long strings can take
/// milliseconds.
const CHECK_EVERY: u32 = 10;
/// The size limit for the arguments of one command, and for a script's reply.
const BYTES_MAX: usize = 128 * 1_024;
/// The length limit for the message of a Lua error.
const ERROR_CHARS_MAX: usize = 300;
/// The prefix of the lists that python-redis-lock's scripts push to, to wake their waiters.
pub(super) const SIGNAL_PREFIX: &[u8] = b"lock-signal:";

/// The memory and the CPU time that an evaluation may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Budget {
    memory_bytes: usize,
    cpu_time: Duration,
}

impl Budget {
    /// Ten times what the scripts of lock libraries take.
    pub(super) const SMALL: Self = Self { memory_bytes: 128 * 1_024, cpu_time: Duration::from_millis(1) };
    pub(super) const FULL: Self = Self { memory_bytes: 1 << 20, cpu_time: Duration::from_millis(20) };
}

/// The reason why a script ended without a reply. Its draft is discarded.
#[derive(Debug)]
pub(super) enum Stop {
    Failed(Failure),
    OutOfMemory,
    OutOfTime,
}

impl From<Stop> for Failure {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Failed(failure) => failure,
            Stop::OutOfMemory => Self::general("script: it takes more than 1 MiB of memory"),
            Stop::OutOfTime => Self::general("script: it takes more than 20 ms"),
        }
    }
}

/// Records why a script is stopped, and makes the Lua error that stops it.
#[derive(Clone, Default)]
struct Stopper(Rc<Cell<Option<Stop>>>);

impl Stopper {
    fn stop(&self, why: Stop) -> mlua::Error {
        self.0.set(Some(why));
        mlua::Error::runtime("stopped")
    }
}

pub(super) fn evaluate(
    source: &[u8],
    (keys, arguments): (&[Vec<u8>], &[Vec<u8>]),
    draft: &mut Draft,
    budget: Budget,
) -> Result<Reply, Stop> {
    let (draft, stopper) = (RefCell::new(draft), Stopper::default());
    let evaluated = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new()).and_then(|lua| {
        lua.scope(|scope| {
            let call = scope.create_function(|lua, parts: Variadic<Value>| {
                to_lua(
                    lua,
                    run(&mut draft.borrow_mut(), &parts).map_err(|failure| stopper.stop(Stop::Failed(failure)))?,
                )
            })?;
            let pcall = scope.create_function(|lua, parts: Variadic<Value>| {
                to_lua(lua, run(&mut draft.borrow_mut(), &parts).unwrap_or_else(Reply::Error))
            })?;
            let error = scope.create_function(|_, what: Value| -> mlua::Result<()> {
                Err(match from_lua(&what, &mut { BYTES_MAX }, true)? {
                    Reply::Error(failure) => stopper.stop(Stop::Failed(failure)),
                    Reply::Bulk(text) => mlua::Error::runtime(String::from_utf8_lossy(&text)),
                    _ => mlua::Error::runtime("it has raised an error"),
                })
            })?;
            let environment = environment(&lua, call, pcall)?;
            environment.raw_set("error", error)?;
            for (name, texts) in [("KEYS", keys), ("ARGV", arguments)] {
                let texts = texts.iter().map(|text| lua.create_string(text)).collect::<Result<Vec<_>, _>>()?;
                environment.raw_set(name, texts)?;
            }
            set_limits(&lua, budget, stopper.clone())?;
            let script = lua.load(source).set_name("=script").set_mode(ChunkMode::Text).set_environment(environment);
            from_lua(&script.call(())?, &mut { BYTES_MAX }, false)
        })
    });
    evaluated.map_err(|error| stopper.0.take().unwrap_or_else(|| stop_of(&error)))
}

fn environment(lua: &Lua, call: Function, pcall: Function) -> mlua::Result<Table> {
    let globals = lua.globals();
    let part_of = |table: &Table, names: &[&str]| {
        let part = lua.create_table_with_capacity(0, names.len())?;
        names.iter().try_for_each(|name| part.raw_set(*name, table.raw_get::<Value>(*name)?)).map(|()| part)
    };
    let environment = part_of(&globals, &["tonumber", "tostring", "type", "pairs", "ipairs", "assert"])?;
    environment.raw_set("math", part_of(&globals.raw_get("math")?, &["floor", "ceil", "min", "max"])?)?;
    environment.raw_set("unpack", globals.raw_get::<Table>("table")?.raw_get::<Value>("unpack")?)?;
    environment.raw_set("table", lua.create_table_from([("insert", lua.create_function(insert)?)])?)?;

    // Empty the real `string` table too, because a method call on a string reaches it.
    let real: Table = globals.raw_get("string")?;
    let string = part_of(&real, &["sub", "len", "lower", "upper"])?;
    real.clear()?;
    string.for_each(|name: Value, function: Value| real.raw_set(name, function))?;
    environment.raw_set("string", real)?;

    let reply =
        |field: &'static str| lua.create_function(move |lua, text: Value| lua.create_table_from([(field, text)]));
    let redis = [("call", call), ("pcall", pcall), ("status_reply", reply("ok")?), ("error_reply", reply("err")?)];
    environment.raw_set("redis", lua.create_table_from(redis)?)?;
    Ok(environment)
}

/// A bounded `table.insert`. Lua's own shifts all elements up to the table's length, and a few keys can make that 2^62.
fn insert(_: &Lua, (table, rest): (Table, Variadic<Value>)) -> mlua::Result<()> {
    match &rest[..] {
        _ if table.raw_len() > INSTRUCTIONS_MAX as usize => Err(mlua::Error::runtime("the table is too long")),
        [value] => table.raw_push(value),
        [Value::Integer(position), value] => table.raw_insert(*position, value),
        _ => Err(mlua::Error::runtime("wrong arguments to 'insert'")),
    }
}

fn set_limits(lua: &Lua, budget: Budget, stopper: Stopper) -> mlua::Result<()> {
    lua.set_memory_limit(budget.memory_bytes)?;
    let (deadline, instructions) = (cpu_time() + budget.cpu_time, Cell::new(0));
    lua.set_hook(HookTriggers::new().every_nth_instruction(CHECK_EVERY), move |_, _| {
        instructions.update(|so_far| so_far + CHECK_EVERY);
        if instructions.get() > INSTRUCTIONS_MAX {
            Err(mlua::Error::runtime(format!("it takes more than {INSTRUCTIONS_MAX} instructions")))
        } else if cpu_time() > deadline {
            Err(stopper.stop(Stop::OutOfTime))
        } else {
            Ok(VmState::Continue)
        }
    })
}

/// The CPU time of this thread.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Runs the command that a script has passed to `redis.call` or `redis.pcall`.
fn run(draft: &mut Draft, parts: &[Value]) -> Result<Reply, Failure> {
    let mut bytes_left = BYTES_MAX;
    let text = |part: &Value| match part {
        Value::String(text) => copy_within(&text.as_bytes(), &mut bytes_left)
            .ok_or_else(|| Failure::general("script: a command is too long")),
        Value::Integer(number) => Ok(number.to_string().into_bytes()),
        // A whole float has no decimals here, as in Lua 5.1.
        Value::Number(number) => Ok(number.to_string().into_bytes()),
        _ => Err(Failure::general("script: the arguments of a command must be strings or numbers")),
    };
    let parts = parts.iter().map(text).collect::<Result<Vec<_>, _>>()?;
    let (command, arguments) = parts.split_first().ok_or_else(|| Failure::general("script: a command needs a name"))?;
    match (String::from_utf8_lossy(command).to_ascii_lowercase().as_str(), arguments) {
        ("lpush", [list, _]) if list.starts_with(SIGNAL_PREFIX) => Ok(Reply::Integer(1)),
        (command @ "lockstead.fence", _) => Err(Failure::unknown_command(command)),
        (command, arguments) => draft.run(command, arguments),
    }
}

fn copy_within(bytes: &[u8], bytes_left: &mut usize) -> Option<Vec<u8>> {
    *bytes_left = bytes_left.checked_sub(bytes.len())?;
    Some(bytes.to_vec())
}

fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    Ok(match reply {
        Reply::Status(text) => Value::Table(lua.create_table_from([("ok", text)])?),
        Reply::Error(failure) => Value::Table(lua.create_table_from([("err", failure.to_string())])?),
        Reply::Integer(number) => Value::Integer(number),
        Reply::Bulk(bytes) => Value::String(lua.create_string(bytes)?),
        // No command that a script can call returns a list.
        Reply::Nil | Reply::NilArray | Reply::Array(_) | Reply::Map(_) => Value::Boolean(false),
    })
}

/// Converts a Lua value to a reply. `bytes_left` bounds its size, because a list can repeat one long string many times.
fn from_lua(value: &Value, bytes_left: &mut usize, is_in_list: bool) -> mlua::Result<Reply> {
    let mut copy = |text: &mlua::LuaString| {
        copy_within(&text.as_bytes(), bytes_left)
            .ok_or_else(|| mlua::Error::runtime("its answer has more than 128 KiB"))
    };
    let line = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok(match value {
        Value::Boolean(true) => Reply::Integer(1),
        Value::Integer(number) => Reply::Integer(*number),
        #[expect(clippy::cast_possible_truncation, reason = "Redis cuts the decimals off too")]
        Value::Number(number) => Reply::Integer(*number as i64),
        Value::String(text) => Reply::Bulk(copy(text)?),
        Value::Table(table) => match (table.raw_get("err")?, table.raw_get("ok")?) {
            (Value::String(text), _) => Reply::Error(Failure::FromScript(line(copy(&text)?))),
            (_, Value::String(text)) => Reply::Status(line(copy(&text)?)),
            _ if is_in_list => return Err(mlua::Error::runtime("its answer is nested")),
            _ => Reply::Array(
                table.sequence_values().map(|item| from_lua(&item?, bytes_left, true)).collect::<Result<_, _>>()?,
            ),
        },
        _ => Reply::Nil,
    })
}

fn stop_of(error: &mlua::Error) -> Stop {
    let text = match error {
        mlua::Error::CallbackError { cause, .. } => return stop_of(cause),
        mlua::Error::MemoryError(_) => return Stop::OutOfMemory,
        mlua::Error::RuntimeError(text) | mlua::Error::SyntaxError { message: text, .. } => text,
        other => &other.to_string(),
    };
    // Keep only the first line, to leave out the stack trace.
    Stop::Failed(Failure::General(format!("script: {:.ERROR_CHARS_MAX$}", text.lines().next().unwrap_or_default())))
}
