//! One evaluation of a script, in a fresh Lua state that can reach nothing but its draft.
//!
//! Invariant: a script can't escape its limits. They are checked between Lua instructions, no function of the
//! environment runs for long, and none catches an error.
//!
//! Scripts are written for the Lua 5.1 of Redis. `source` and `numbers` make numbers behave as they do there.

mod numbers;
mod source;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use mlua::chunk::ChunkMode;
use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, Variadic, VmState};
use rustix::time::{ClockId, clock_gettime};

pub(super) use self::source::adapt;
use super::command::{Command, DATABASES, Kind};
use super::draft::Draft;
use super::failure::Failure;
use super::resp::Reply;
use super::scripts::Invocation;

const INSTRUCTIONS_MAX: u32 = 10_000;
/// The limits are checked after this many instructions. It is low, because comparing two long strings can take
/// milliseconds.
const CHECK_EVERY: u32 = 10;
/// The size limit for the arguments of one command, and for a script's reply.
const BYTES_MAX: usize = 128 * 1_024;
/// The length limit for the message of a Lua error.
const ERROR_CHARS_MAX: usize = 300;
/// An error shows this many characters of a name that is not defined.
const NAME_CHARS_MAX: usize = 40;
/// The fields by which a table stands for a reply of RESP3.
const RESP3_FIELDS: [&str; 5] = ["double", "big_number", "verbatim_string", "map", "set"];
/// The prefix of the lists that python-redis-lock's scripts push to, to wake their waiters.
pub(super) const SIGNAL_PREFIX: &[u8] = b"lock-signal:";

/// The memory and the CPU time that an evaluation may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Budget {
    memory_bytes: usize,
    cpu_time: Duration,
    /// A longer reply or error counts as too much memory, because it may have to wait for the scripts before it.
    reply_bytes: usize,
}

impl Budget {
    /// Ten times what the scripts of lock libraries take.
    pub(super) const SMALL: Self =
        Self { memory_bytes: 128 * 1_024, cpu_time: Duration::from_millis(1), reply_bytes: 8 * 1_024 };
    pub(super) const FULL: Self =
        Self { memory_bytes: 1 << 20, cpu_time: Duration::from_millis(20), reply_bytes: usize::MAX };
}

/// The reason why a script ended without a reply. Its changes are undone.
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
            Stop::OutOfMemory => Self::refused("script: it takes more than 1 MiB of memory"),
            Stop::OutOfTime => Self::refused("script: it takes more than 20 ms"),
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

/// The keys that a script can reach.
struct Reach<'a> {
    invocation: &'a Invocation,
    draft: &'a mut Draft,
    /// The databases whose keys are in the draft already.
    has_used: [bool; DATABASES as usize],
}

pub(super) fn evaluate(invocation: &Invocation, draft: &mut Draft, budget: Budget) -> Result<Reply, Stop> {
    let (reach, stopper) =
        (RefCell::new(Reach { invocation, draft, has_used: Default::default() }), Stopper::default());
    let fail = |failure| stopper.stop(Stop::Failed(failure));
    let evaluated = Lua::new_with(StdLib::TABLE, LuaOptions::new()).and_then(|lua| {
        lua.scope(|scope| {
            let call = scope.create_function(|lua, parts: Variadic<Value>| {
                to_lua(lua, reach.borrow_mut().run(&parts).map_err(fail)?)
            })?;
            let pcall = scope.create_function(|lua, parts: Variadic<Value>| match reach.borrow_mut().run(&parts) {
                Err(failure) if failure.is_refusal() => Err(fail(failure)),
                result => to_lua(lua, result.unwrap_or_else(Reply::Error)),
            })?;
            let error = scope.create_function(|_, what: Value| -> mlua::Result<()> {
                Err(match from_lua(&what, &mut { BYTES_MAX }, true).map_err(fail)? {
                    Reply::Error(failure) => fail(failure),
                    Reply::Bulk(text) => mlua::Error::runtime(String::from_utf8_lossy(&text)),
                    _ => mlua::Error::runtime("it has raised an error"),
                })
            })?;
            let environment = environment(&lua, call, pcall)?;
            environment.raw_set("error", error)?;
            for (name, texts) in [("KEYS", &invocation.keys), ("ARGV", &invocation.arguments)] {
                let texts = texts.iter().map(|text| lua.create_string(text)).collect::<Result<Vec<_>, _>>()?;
                environment.raw_set(name, texts)?;
            }
            set_limits(&lua, budget, stopper.clone())?;
            let script = lua.load(&invocation.script.adapted).set_name("=script").set_mode(ChunkMode::Text);
            from_lua(&script.set_environment(environment).call(())?, &mut { BYTES_MAX }, false).map_err(fail)
        })
    });
    match evaluated.map_err(|error| stopper.0.take().unwrap_or_else(|| stop_of(&error))) {
        Ok(reply) if reply.bytes() > budget.reply_bytes => Err(Stop::OutOfMemory),
        Err(Stop::Failed(Failure::FromScript(text))) if text.len() > budget.reply_bytes => Err(Stop::OutOfMemory),
        result => result,
    }
}

fn environment(lua: &Lua, call: Function, pcall: Function) -> mlua::Result<Table> {
    let (globals, environment) = (lua.globals(), lua.create_table()?);
    for name in ["type", "pairs", "ipairs", "assert"] {
        environment.raw_set(name, globals.raw_get::<Value>(name)?)?;
    }
    environment.raw_set("unpack", globals.raw_get::<Table>("table")?.raw_get::<Value>("unpack")?)?;
    environment.raw_set("table", lua.create_table_from([("insert", lua.create_function(insert)?)])?)?;
    numbers::install(lua, &environment)?;

    let redis = [
        ("call", call),
        ("pcall", pcall),
        ("status_reply", lua.create_function(|lua, text: Value| lua.create_table_from([("ok", text)]))?),
        ("error_reply", lua.create_function(|lua, text: mlua::LuaString| error_reply(lua, &text.to_string_lossy()))?),
        // Scripts for old versions of Redis call it before `TIME`.
        ("replicate_commands", lua.create_function(|_, ()| Ok(true))?),
    ];
    environment.raw_set("redis", lua.create_table_from(redis)?)?;

    let refusing = lua.create_table_from([("__index", lua.create_function(refuse_missing)?)])?;
    for library in ["math", "string", "table", "redis"] {
        environment.raw_get::<Table>(library)?.set_metatable(Some(refusing.clone()))?;
    }
    environment.set_metatable(Some(refusing))?;
    Ok(environment)
}

/// Refuses a global or a part of a library that is missing. Redis may have it, so `nil` could change the script's result.
fn refuse_missing(_: &Lua, (_, name): (Table, Value)) -> mlua::Result<()> {
    match name.as_string().map(mlua::LuaString::to_string_lossy) {
        // Redis lacks `table.unpack` too, and scripts test for it.
        Some(name) if name != "unpack" => {
            Err(mlua::Error::external(Failure::Refused(format!("script: '{name:.NAME_CHARS_MAX$}' is not defined"))))
        }
        _ => Ok(()),
    }
}

/// `redis.error_reply`. As in Redis, a text of one word gets the code `ERR`.
fn error_reply(lua: &Lua, text: &str) -> mlua::Result<Table> {
    let text = text.strip_prefix('-').unwrap_or(text);
    lua.create_table_from([("err", format!("{}{text}", if text.contains(' ') { "" } else { "ERR " }))])
}

/// A bounded `table.insert`. Lua's own shifts all elements up to the table's length, and a few keys can make that 2^62.
fn insert(lua: &Lua, (table, rest): (Table, Variadic<Value>)) -> mlua::Result<()> {
    match &rest[..] {
        _ if table.raw_len() > INSTRUCTIONS_MAX as usize => Err(mlua::Error::runtime("the table is too long")),
        [value] => table.raw_push(value),
        [position, value] => table.raw_insert(lua.unpack(position.clone())?, value),
        _ => Err(mlua::Error::runtime("wrong arguments to 'insert'")),
    }
}

fn set_limits(lua: &Lua, budget: Budget, stopper: Stopper) -> mlua::Result<()> {
    lua.set_memory_limit(budget.memory_bytes)?;
    let (deadline, instructions) = (cpu_time() + budget.cpu_time, Cell::new(0));
    lua.set_hook(HookTriggers::new().every_nth_instruction(CHECK_EVERY), move |_, _| {
        instructions.update(|so_far| so_far + CHECK_EVERY);
        if instructions.get() > INSTRUCTIONS_MAX {
            let why = format!("script: it takes more than {INSTRUCTIONS_MAX} instructions");
            Err(stopper.stop(Stop::Failed(Failure::Refused(why))))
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

impl Reach<'_> {
    /// Runs the command that a script has passed to `redis.call` or `redis.pcall`.
    fn run(&mut self, parts: &[Value]) -> Result<Reply, Failure> {
        self.run_command(&command_of(parts)?).map_err(|failure| match failure {
            // Redis's words would be taken for the reply to `EVALSHA` itself, which Redisson then repeats for ever.
            Failure::Unsupported(why) => Failure::Refused(format!("script: {why}")),
            failure => failure,
        })
    }

    fn run_command(&mut self, command: &Command) -> Result<Reply, Failure> {
        match (command.name.as_str(), &command.arguments[..]) {
            ("lpush", [list, _]) if list.starts_with(SIGNAL_PREFIX) => return Ok(Reply::Integer(1)),
            (name, _) if !matches!(command.kind()?, Kind::OnDraft(_)) => {
                return Err(Failure::unknown_command(name));
            }
            _ => {}
        }
        for key in command.keys() {
            if !self.invocation.keys.iter().any(|given| given == key) {
                return Err(Failure::refused("a script may only use the keys that it is given"));
            }
            if !std::mem::replace(&mut self.has_used[usize::from(self.draft.database)], true) {
                self.draft.include(self.invocation.locks())?;
            }
        }
        self.draft.run(command)
    }
}

fn command_of(parts: &[Value]) -> Result<Command, Failure> {
    let mut bytes_left = BYTES_MAX;
    let text = |part: &Value| match (part, numbers::number_in(part)) {
        (Value::String(text), _) => copy_within(&text.as_bytes(), &mut bytes_left)
            .ok_or_else(|| Failure::refused("script: a command is too long")),
        (_, Some(number)) => Ok(numbers::as_argument(number).into_bytes()),
        _ => Err(Failure::general("script: the arguments of a command must be strings or numbers")),
    };
    let parts = parts.iter().map(text).collect::<Result<Vec<_>, _>>()?;
    if parts.is_empty() { Err(Failure::general("script: a command needs a name")) } else { Ok(Command::new(parts)) }
}

fn copy_within(bytes: &[u8], bytes_left: &mut usize) -> Option<Vec<u8>> {
    *bytes_left = bytes_left.checked_sub(bytes.len())?;
    Some(bytes.to_vec())
}

fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    Ok(match reply {
        Reply::Status(text) => Value::Table(lua.create_table_from([("ok", text)])?),
        Reply::Error(failure) => Value::Table(lua.create_table_from([("err", failure.to_string())])?),
        Reply::Integer(number) => Value::Number(numbers::float(number)),
        Reply::Bulk(bytes) => Value::String(lua.create_string(bytes)?),
        Reply::Array(replies) => {
            let items = replies.into_iter().map(|reply| to_lua(lua, reply)).collect::<Result<Vec<_>, _>>()?;
            Value::Table(lua.create_sequence_from(items)?)
        }
        // No command that a script can call returns the last three.
        Reply::Nil | Reply::NilArray | Reply::Map(_) | Reply::Push(_) | Reply::Several(_) => Value::Boolean(false),
    })
}

/// Converts a Lua value to a reply. `bytes_left` bounds its size, because a list can repeat one long string many times.
fn from_lua(value: &Value, bytes_left: &mut usize, is_in_list: bool) -> Result<Reply, Failure> {
    let mut copy = |text: &mlua::LuaString| {
        copy_within(&text.as_bytes(), bytes_left)
            .ok_or_else(|| Failure::refused("script: its reply has more than 128 KiB"))
    };
    let line = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let Value::Table(table) = value else {
        return Ok(match (value, numbers::number_in(value)) {
            (Value::Boolean(true), _) => Reply::Integer(1),
            (Value::String(text), _) => Reply::Bulk(copy(text)?),
            (_, number) => number.map_or(Reply::Nil, |number| Reply::Integer(numbers::truncated(number))),
        });
    };
    let field = |name| table.raw_get::<Value>(name).unwrap_or_default();
    match (field("err"), field("ok")) {
        (Value::String(text), _) => Ok(Reply::Error(Failure::FromScript(line(copy(&text)?)))),
        (_, Value::String(text)) => Ok(Reply::Status(line(copy(&text)?))),
        _ if is_in_list => Err(Failure::refused("script: its reply is nested")),
        _ if RESP3_FIELDS.into_iter().any(|name| !field(name).is_nil()) => {
            Err(Failure::refused("script: its reply has a type of RESP3"))
        }
        _ => {
            let items =
                table.sequence_values::<Value>().map(|item| from_lua(&item.unwrap_or_default(), bytes_left, true));
            items.collect::<Result<_, _>>().map(Reply::Array)
        }
    }
}

fn stop_of(error: &mlua::Error) -> Stop {
    let text = match error {
        mlua::Error::CallbackError { cause, .. } => return stop_of(cause),
        mlua::Error::MemoryError(_) => return Stop::OutOfMemory,
        _ if let Some(failure) = error.downcast_ref::<Failure>() => return Stop::Failed(failure.clone()),
        mlua::Error::RuntimeError(text) | mlua::Error::SyntaxError { message: text, .. } => text,
        other => &other.to_string(),
    };
    // Keep only the first line, to leave out the stack trace.
    Stop::Failed(Failure::General(format!("script: {:.ERROR_CHARS_MAX$}", text.lines().next().unwrap_or_default())))
}
