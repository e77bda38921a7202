"""Writes Rust that compiles only while the libraries keep a release's public API. Run it once per release.

It builds each struct, matches each enum, calls each function and requires each trait. It appends the statements that no
earlier release has to tests/releases/signatures. It reads source text as rustfmt lays it out, so compile the result against
the release before you commit it.
"""

import argparse
import re
import subprocess
from pathlib import Path

from tests.support.product import ROOT

# Each public module, and the modules that have the other types in its signatures.
MODULES = {
    "api": ["lockstead_core", "lockstead_core::keys"],
    "client": ["lockstead_api"],
    "client::blocking": ["lockstead_client", "lockstead_api"],
    "flock": [],
}
FOREIGN = [
    *("std::collections::BTreeMap", "std::fmt", "std::fmt::Debug", "std::hash::Hash", "std::io", "std::path::Path"),
    *("std::path::PathBuf", "std::str::FromStr", "std::sync::Arc", "std::time::Duration", "tokio_util::bytes::Bytes"),
    *("serde::Serialize", "serde::de::DeserializeOwned", "rustls::pki_types::ServerName"),
    *("std::time::SystemTime", "serde_json::value::RawValue", "lockstead_client::api", "lockstead_core::history"),
    *(f"lockstead_core::events::{name}" for name in ("Change", "Position", "Watched")),
    *(f"lockstead_core::jobs::{name}" for name in ("Job", "JobAction", "JobChange", "JobSetting", "Pause", "Run")),
    *(f"lockstead_core::insight::{name}" for name in ("Link", "Top")),
    *(f"lockstead_core::notes::{name}" for name in ("LockPause", "NoteChange", "Sequenced")),
    *("std::os::fd::BorrowedFd", "std::fs::File"),
]
DERIVED = {"Deserialize": "DeserializeOwned", "thiserror::Error": "std::error::Error", "JsonSchema": "Sized"}
# Traits that name a private type, or a crate that users don't get from us.
NOT_PUBLIC = "From<SaidHolders>", "JsonSchema"
# Hidden, and only for the `lockstead` program.
INTERNAL_METHODS = ("acquire_for_command",)
FUNCTION = r"pub (?:const )?(async )?fn (\w+)(<[^(]*>)?\((.*?)\)(?: -> ([^{\n]*))? \{\n"
IMPORT = re.compile(r"^use .*\n", re.MULTILINE)
# As rustfmt lays it out in a function: the first line, those that are indented further, and a closing brace.
STATEMENT = re.compile(r"^    (?:let |\{).*\n(?: {5}.*\n)*(?:    \};?\n)?", re.MULTILINE)


def code(path):
    text = re.sub(r"#\[cfg\(test\)\]\nmod tests \{.*", "", path.read_text(), flags=re.DOTALL)
    return re.sub(r"^ *//.*\n", "", text, flags=re.MULTILINE)


def exports(source, module):
    crate, _, inner = module.partition("::")
    # A public module may lie in a private folder. One of the same name that is nested deeper is not meant.
    files = (source / "crates" / crate.replace("_", "-") / "src").rglob(f"{inner or 'lib'}.rs")
    text = code(min(files, key=lambda file: len(file.parts)))
    used = " ".join(re.findall(r"^pub use (?:\w+::)+([^;]*);", text, re.MULTILINE))
    return set(re.findall(r"\w+", used) + re.findall(r"^pub (?:const|struct|enum) (\w+)", text, re.MULTILINE))


def split(text):
    """Splits at the commas that are outside of all brackets."""
    parts, depth = [""], 0
    for token in re.findall(r"->|.", text, re.DOTALL):
        depth += (token in "<({[") - (token in ">)}]")
        if token == "," and depth == 0:
            parts.append("")
        else:
            parts[-1] += token
    return [part.strip() for part in parts if part.strip()]


def build(path, fields):
    names = ", ".join(field.split(":")[0] for field in fields)
    return f"let _ = |{', '.join(fields)}| {path} {{ {names} }};"


def implements(name, traits):
    return f"{{ fn has<T: {' + '.join(traits)}>() {{}} has::<{name}>(); }}"


def enum(name, variants, is_open):
    arms = []
    for variant in variants:
        is_sealed, label, rest = re.match(r"(#\[non_exhaustive\]\s*)?(\w+)\s*(.*)", variant, re.DOTALL).groups()
        arms.append(f"{name}::{label}{' { .. }' if rest else ''}")
        if rest.startswith("("):
            yield f"let _: fn{rest} -> _ = {name}::{label};"
        elif rest and not is_sealed:
            yield build(f"{name}::{label}", split(rest[1:-1]))
    yield f"let _ = |it| match it {{ {' | '.join(arms)} => (), {'_ => ()' if is_open else ''} }};"


def concrete(text):
    return re.sub(r"\b[TE]\b", "u8", text).replace("'a", "'static")


def types(text, public):
    pattern = r"^((?:#[^\n]*\n)*)pub (struct|enum) (\w+)(<[TE]>|<'a>)?(?:\([^\n]*;| \{(.*?)^\})"
    for attributes, kind, name, generic, body in re.findall(pattern, text, re.MULTILINE | re.DOTALL):
        if name not in public:
            continue
        derived = split(",".join(re.findall(r"derive\((.*)\)", attributes)))
        traits = [DERIVED.get(trait, trait) for trait in derived]
        if generic == "<'a>":
            traits = [trait.replace("DeserializeOwned", "serde::Deserialize<'static>") for trait in traits]
        yield implements(name + concrete(generic), [*traits, "Send", "Sync", "Unpin"])
        members = split(
            concrete(re.sub(r"#\[(?!non_)\w+\]|#\[\w+\(borrow\)\]|#\[\w+\(.*?\)\]\n", "", body, flags=re.DOTALL))
        )
        fields = [member[4:] for member in members if member.startswith("pub ")]
        is_open = "non_exhaustive" in attributes
        if kind == "enum":
            yield from enum(name + "::<u8>" * (generic == "<E>"), members, is_open)
        elif fields and len(fields) == len(members) and not is_open:
            yield build(name, fields)
        else:
            for field, type_ in (field.split(": ") for field in fields):
                yield f"let _ = |it: {name}{concrete(generic)}| -> {type_} {{ it.{field} }};"


def call(owner, is_async, name, generics, parameters, result):
    parameters = split(re.sub(r"^\s*(&mut |&)?(?:mut )?self\b", r"it: \1Self", parameters))
    arguments = ", ".join(parameter.split(":")[0] for parameter in parameters)
    called = f"{'Self::' if owner else ''}{name}({arguments})"
    if is_async:
        called += ".await"
    # Only a method may leave out that its result borrows from the first of several references.
    if not generics and "&" in result and "it: &Self" in parameters and "&" in "".join(parameters[1:]):
        generics, parameters[0], result = "<'a>", "it: &'a Self", re.sub(r"&(?!')", "&'a ", result)
    signature = f"{is_async}fn call{generics}({', '.join(parameters)}) -> {result or '()'}"
    return re.sub(r"\bSelf\b", owner, f"{{ {signature} {{ {called} }} }}")


def statements(text, public):
    # The enums of error codes come from macros, whose bodies are indented.
    for _, macro, listed in re.findall(
        r"^macro_rules! (\w+_codes)(.*?^\}).*?^\1! \{(.*?)^\}", text, re.MULTILINE | re.DOTALL
    ):
        codes = "".join(f"{name},\n" for name in re.findall(r'^    (\w+) = "\w+", \d+;', listed, re.MULTILINE))
        text += re.sub(r"\$\(#\[doc = \$about\].*", codes, re.sub(r"^ {8}", "", macro, flags=re.MULTILINE)) + "\n"
    yield from types(text, public)
    for name, type_ in re.findall(r"^pub const (\w+): (.*?) =", text, re.MULTILINE):
        if name in public:
            yield f"let _: {type_} = {name};"
    yield from (
        call("", *found) for found in re.findall(f"^{FUNCTION}", text, re.MULTILINE | re.DOTALL) if found[1] in public
    )
    for trait, name, body in re.findall(
        r"^impl (?:(\S+) for )?(\w+) \{(?:\}|(.*?)^\})", text, re.MULTILINE | re.DOTALL
    ):
        if trait in NOT_PUBLIC:
            continue
        if trait not in ("", "Drop") and public & {name, *re.findall(r"\w+", trait)}:
            yield implements(name, [trait.replace("&", "&'static ")])
        elif name in public:
            methods = re.findall(FUNCTION, body, re.DOTALL)
            yield from (call(name, *found) for found in methods if found[1] not in INTERNAL_METHODS)
    for name, argument, body in re.findall(r"^impl (\w+)(<\w+>) \{(.*?)^\}", text, re.MULTILINE | re.DOTALL):
        if name in public:
            yield from (call(f"{name}::{argument}", *found) for found in re.findall(FUNCTION, body, re.DOTALL))


def freeze(source, module):
    crate, _, inner = module.partition("::")
    files = sorted((source / f"crates/lockstead-{crate}/src").rglob(f"{inner or '*'}.rs"))
    text = "".join(code(file) for file in files if f"{module}::{file.stem}" not in MODULES)
    public = exports(source, f"lockstead_{module}")
    body = "\n".join(statements(text, public)).replace("bytes::Bytes", "Bytes").replace("crate::api::", "api::")
    paths = {path.split("::")[-1]: path for path in FOREIGN}
    for origin in reversed(MODULES[module]):
        paths |= {name: f"{origin}::{name}" for name in exports(source, origin) if not name.islower()}
    paths |= {name: f"lockstead_{module}::{name}" for name in public}
    used = public | set(re.findall(r"(?<!::)\b\w+", body))
    imports = "".join(f"use {path};\n" for name, path in paths.items() if name in used)
    return formatted(f"{imports}\nfn every_item() {{\n{body}\n}}\n")


def formatted(text: str) -> str:
    return subprocess.check_output(["rustfmt", "--edition=2024"], input=text, text=True, cwd=ROOT)


def append_new(file: Path, frozen: str, commit: str) -> None:
    """Appends the imports and the statements that the file lacks."""
    known = file.read_text()

    def new(pattern: re.Pattern[str]) -> str:
        seen = set(pattern.findall(known))
        return "".join(found for found in dict.fromkeys(pattern.findall(frozen)) if found not in seen)

    imports, added = new(IMPORT), new(STATEMENT)
    parts = imports, added and f"fn added_in_{commit}() {{\n{added}}}\n"
    file.write_text(known + "".join(f"\n{part}" for part in parts if part))


def main():
    parser = argparse.ArgumentParser(prog=f"python3 -m {__spec__.name}", description=__doc__.splitlines()[0])
    parser.add_argument("source", type=Path, help="the release's source tree")
    parser.add_argument("folder", type=Path, help="tests/releases/<commit>")
    args = parser.parse_args()
    for module in MODULES:
        file = args.folder.parent / "signatures" / f"{module.split('::')[-1]}.rs"
        append_new(file, freeze(args.source, module), args.folder.name)


if __name__ == "__main__":
    main()
