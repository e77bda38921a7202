//! Which files of a crate need each other. A circle of files can't be read one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use syn::visit::{self, Visit};
use syn::{Attribute, Item, UseTree, Visibility};

use crate::policy::{read, root, sources};

/// The most files of one crate that may need each other.
const CIRCLE_MAX: usize = 3;

/// The one larger circle. Each of these rules has its state and its part of a round in one file, and the arbiter owns
/// that state. Ending the circle would split each rule in two, and expose its fields.
const ARBITER: [&str; 6] =
    ["arbiter", "arbiter/cancel", "arbiter/decide", "arbiter/ends", "arbiter/pass", "arbiter/pending"];

type Module = Vec<String>;

/// A file: what it defines, and the paths by which it names others.
#[derive(Default)]
struct Source {
    names: BTreeSet<String>,
    paths: Vec<Vec<String>>,
}

/// The files of a folder by their modules. Tests are left out.
fn modules(folder: &str) -> BTreeMap<Module, Source> {
    let folder_path = root().join(folder);
    let files = sources(folder).into_iter().filter_map(|path| {
        let module = module_of(path.strip_prefix(&folder_path).expect("a file of the folder"));
        let is_test = |name: &String| name.ends_with("tests") || name == "fakes" || name == "mutations";
        (!module.iter().any(is_test)).then(|| (module, source_of(&read(&path))))
    });
    files.collect()
}

fn module_of(file: &Path) -> Module {
    let names = file.with_extension("");
    let names = names.iter().map(|name| name.to_string_lossy().into_owned());
    names.filter(|name| name != "mod" && name != "lib").collect()
}

fn source_of(text: &str) -> Source {
    let mut source = Source::default();
    for item in syn::parse_file(text).expect("a source file in Rust").items {
        source.add(&item);
    }
    source
}

fn is_for_tests(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute.path().is_ident("cfg") && attribute.parse_args::<syn::Path>().is_ok_and(|path| path.is_ident("test"))
    })
}

impl Source {
    fn add(&mut self, item: &Item) {
        let (attributes, name) = match item {
            Item::Use(import) => {
                // What is passed on is named by its own file.
                if matches!(import.vis, Visibility::Inherited) && !is_for_tests(&import.attrs) {
                    self.add_imports(&import.tree, &mut Vec::new());
                }
                return;
            }
            Item::Fn(item) => (&item.attrs, Some(&item.sig.ident)),
            Item::Struct(item) => (&item.attrs, Some(&item.ident)),
            Item::Enum(item) => (&item.attrs, Some(&item.ident)),
            Item::Trait(item) => (&item.attrs, Some(&item.ident)),
            Item::Type(item) => (&item.attrs, Some(&item.ident)),
            Item::Const(item) => (&item.attrs, Some(&item.ident)),
            Item::Static(item) => (&item.attrs, Some(&item.ident)),
            Item::Impl(item) => (&item.attrs, None),
            _ => return,
        };
        if !is_for_tests(attributes) {
            self.names.extend(name.map(ToString::to_string));
            self.visit_item(item);
        }
    }

    fn add_imports(&mut self, tree: &UseTree, before: &mut Vec<String>) {
        match tree {
            UseTree::Path(path) => {
                before.push(path.ident.to_string());
                self.add_imports(&path.tree, before);
                before.pop();
            }
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.add_imports(tree, before)),
            UseTree::Name(name) => self.paths.push([&before[..], &[name.ident.to_string()]].concat()),
            UseTree::Rename(name) => self.paths.push([&before[..], &[name.ident.to_string()]].concat()),
            UseTree::Glob(_) => self.paths.push(before.clone()),
        }
    }
}

impl Visit<'_> for Source {
    /// `pub(super)` names a module, but takes nothing from it.
    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        let names: Vec<String> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if names[0] == "crate" || names[0] == "super" {
            self.paths.push(names);
        }
        visit::visit_path(self, path);
    }
}

/// The module in whose file a path ends, re-exports followed; `None` if it leads out of the crate.
fn target<'a>(modules: &'a BTreeMap<Module, Source>, from: &Module, path: &[String]) -> Option<&'a Module> {
    let ups = path.iter().take_while(|name| *name == "super").count();
    let (base, rest) = match path.first()?.as_str() {
        "crate" => (&from[..0], &path[1..]),
        "super" => (&from[..from.len().saturating_sub(ups)], &path[ups..]),
        "self" => (&from[..], &path[1..]),
        child if modules.contains_key(&[&from[..], &[child.to_owned()]].concat()) => (&from[..], path),
        _ => return None,
    };
    let full = [base, rest].concat();
    let known = (0..=full.len()).rev().find(|len| modules.contains_key(&full[..*len]))?;
    let Some(name) = full.get(known) else { return modules.get_key_value(&full).map(|(module, _)| module) };
    let defines =
        |(module, source): &(&Module, &Source)| module.starts_with(&full[..known]) && source.names.contains(name);
    modules.iter().filter(defines).map(|(module, _)| module).min_by_key(|module| module.len())
}

#[test]
fn no_more_than_three_files_need_each_other() {
    check("crates/lockstead-raft/src", 200);
    check("crates/lockstead-server/src", 40);
    check("crates/lockstead-client/src", 200);
    check("crates/lockstead-core/src", 200);
    check("crates/lockstead-api/src", 40);
}

/// `least`: so many needs are to be found, or the check sees nothing.
fn check(folder: &str, least: usize) {
    let modules = modules(folder);
    let needs: BTreeMap<&Module, BTreeSet<&Module>> = modules
        .iter()
        .filter(|(module, _)| !module.is_empty())
        .map(|(module, source)| {
            let targets = source.paths.iter().filter_map(|path| target(&modules, module, path));
            (module, targets.filter(|target| *target != module && !target.is_empty()).collect())
        })
        .collect();
    assert!(needs.values().map(BTreeSet::len).sum::<usize>() > least, "the files hardly seem to need each other");
    for start in needs.keys() {
        let circle: Vec<String> = reached_from(&needs, start)
            .into_iter()
            .filter(|module| reached_from(&needs, module).contains(start))
            .map(|module| module.join("/"))
            .collect();
        assert!(circle.len() <= CIRCLE_MAX || circle == ARBITER, "these files need each other: {}", circle.join(", "));
    }
}

fn reached_from<'a>(needs: &BTreeMap<&'a Module, BTreeSet<&'a Module>>, start: &'a Module) -> BTreeSet<&'a Module> {
    let (mut reached, mut open) = (BTreeSet::new(), vec![start]);
    while let Some(module) = open.pop() {
        open.extend(needs[module].iter().filter(|next| reached.insert(**next)).copied());
    }
    reached
}
