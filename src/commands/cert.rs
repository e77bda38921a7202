//! `lockstead cert`: the certificates of a cluster, in one directory.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use lockstead_client::api::rfc3339;
use lockstead_core::{WallTime, saved_text};
use lockstead_raft::{ADMIN_NAME, NODE_NAME, certificates_in};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::output::stdout::print_line;
use crate::output::{
    Cell, Column, Exit, Failure, Screen, Tone, escaped, fitted, listing, pastable, shell_word, table, time_until,
};

pub(crate) const AFTER_HELP: &str = "Example: everything that a cluster of three needs
  lockstead cert new certs --node 10.0.0.1 --node 10.0.0.2 --node 10.0.0.3";

/// Certificates are valid for years, because a forgotten renewal stops the cluster.
const NODE_VALIDITY: Duration = Duration::from_hours(5 * 365 * 24);
const CA_VALIDITY: Duration = Duration::from_hours(10 * 365 * 24);
/// A certificate is valid from this long before it was made, because the clocks of other machines may be behind.
const BACKDATE: Duration = Duration::from_hours(24);
/// On a terminal, a certificate that expires within this time is shown as a warning.
const EXPIRES_SOON: Duration = Duration::from_hours(30 * 24);
/// The start of the first line of `node.pem`, which lists the node's names for `cert renew`. PEM parsers skip that
/// line.
const NAMES_PREFIX: &str = "names: ";
/// The files with certificates in the directory of a CA or of a node.
const FILES: [&str; 6] = ["ca.pem", "ca.crt", "admin.pem", "node.pem", "tls.crt", "public.pem"];

#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Create a CA, and certificates for the nodes and the administrator.
    New(CertArgs),
    /// Create certificates for more nodes.
    Add(CertArgs),
    /// Reissue all certificates with new keys. The CA keeps its own key.
    Renew(DirArgs),
    /// Show all certificates, and when they expire.
    Show(DirArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct CertArgs {
    /// The directory with the CA. Keep `ca.key` away from the nodes: whoever has it can do everything.
    dir: PathBuf,
    /// One node's host names and IP addresses. Clients reach it by these. Separate them by commas, and repeat the
    /// option for each node.
    #[arg(long = "node", value_name = "NAME,…", required = true, value_parser = parse_names)]
    nodes: Vec<Names>,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct DirArgs {
    /// The directory with the CA.
    dir: PathBuf,
}

/// The host names and IP addresses of one node. The first one is the name of its directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Names(Vec<String>);

impl Names {
    /// The names that all nodes of `lockstead dev` share.
    pub(super) fn of_this_machine(address: IpAddr) -> Self {
        Self(vec!["localhost".to_owned(), address.to_string()])
    }

    /// The name of the node's directory. It has no `*`, which a shell would expand.
    fn dir_name(&self) -> String {
        self.0[0].replace('*', "_wildcard")
    }
}

fn parse_names(text: &str) -> Result<Names, String> {
    let names: Vec<_> = text.split(',').map(|name| name.trim().to_owned()).collect();
    let is_name = |name: &String| {
        let is_dns = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
        let host = wildcard_domain(name).unwrap_or(name);
        name.parse::<IpAddr>().is_ok()
            || (!host.starts_with(['.', '-']) && !host.is_empty() && host.bytes().all(is_dns))
    };
    match names.iter().find(|name| !is_name(name)) {
        Some(wrong) if wrong.contains('*') => {
            Err(format!("{wrong:?} is not a valid wildcard: write it as in *.example.com, without a port"))
        }
        Some(wrong) => Err(format!("{wrong:?} is neither a host name nor an IP address; leave the port out")),
        None => Ok(Names(names)),
    }
}

/// The domain after the `*.` of a wildcard. TLS clients accept a wildcard only if that domain has two labels or more.
fn wildcard_domain(name: &str) -> Option<&str> {
    name.strip_prefix("*.").filter(|domain| domain.contains('.') && !domain.split('.').any(str::is_empty))
}

pub(crate) fn run(command: CertCommand) -> Result<Exit, Failure> {
    match command {
        CertCommand::New(CertArgs { dir, nodes }) => {
            new(&dir, &nodes)?;
            let status = pastable(&format!(
                "  lockstead status --endpoints https://{}:7401 --ca {} --cert {}",
                in_url(&nodes[0].0[0]),
                shell_word(&dir.join("ca.pem")),
                shell_word(&dir.join("admin.pem")),
            ));
            print(&format!("{}\nTo see the cluster:\n{status}", what_to_copy(&dir, &nodes)))
        }
        CertCommand::Add(CertArgs { dir, nodes }) => {
            let ca = Ca::open(&dir)?;
            check_new(&dir, &nodes)?;
            nodes.iter().try_for_each(|names| ca.add_node(names))?;
            print(&what_to_copy(&dir, &nodes))
        }
        CertCommand::Renew(DirArgs { dir }) => renew(&dir),
        CertCommand::Show(DirArgs { dir }) => show(&dir),
    }
}

/// Makes a CA, the administrator's certificate, and a certificate for each node.
pub(super) fn new(dir: &Path, nodes: &[Names]) -> Result<(), Failure> {
    if fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        let advice = "To add nodes to a cluster, use `lockstead cert add`";
        return Err(Failure::usage(format!("{} is not empty. {advice}", dir.display())));
    }
    check_new(dir, nodes)?;
    make_dir(dir).map_err(|error| failed(dir, &error))?;
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(internal)?;
    write(&dir.join("ca.key"), &key.serialize_pem(), Readers::Owner)?;
    let ca = Ca::of(dir, key);
    ca.write_own()?;
    nodes.iter().try_for_each(|names| ca.add_node(names))
}

/// Refuses two nodes that would share a directory, and a node whose directory exists already.
fn check_new(dir: &Path, nodes: &[Names]) -> Result<(), Failure> {
    let mut firsts = BTreeSet::new();
    for names in nodes {
        if !firsts.insert(&names.0[0]) {
            let advice = "begin each --node with a name of its own, as in n1,10.0.0.1";
            return Err(Failure::usage(format!("two nodes have the same first name: {advice}")));
        }
        let there = dir.join(names.dir_name());
        if there.exists() {
            let advice = "To change the names in its certificate, delete it first";
            return Err(Failure::usage(format!("{} exists already. {advice}", there.display())));
        }
    }
    Ok(())
}

fn in_url(name: &str) -> String {
    if name.contains(':') { format!("[{name}]") } else { name.replace('*', "HOST") }
}

fn what_to_copy(dir: &Path, nodes: &[Names]) -> String {
    let dirs: Vec<_> = nodes.iter().map(|names| shell_word(&dir.join(names.dir_name()))).collect();
    fitted(&format!("Copy each of these to its node, and start the node with it as --tls-dir: {}", dirs.join(", ")))
}

fn renew(dir: &Path) -> Result<Exit, Failure> {
    let ca = Ca::open(dir)?;
    ca.write_own()?;
    for node in nodes(dir)? {
        let pem = read(&node)?;
        let names = pem.lines().find_map(|line| line.strip_prefix(NAMES_PREFIX)).ok_or_else(|| {
            Failure::usage(format!("{}: its first line does not say `{NAMES_PREFIX}…`; use `cert add`", node.display()))
        })?;
        ca.add_node(&parse_names(names).map_err(Failure::usage)?)?;
    }
    print("Copy the files to their nodes, which read them every 10 s. No restart is needed.")
}

/// Shows the directory of a CA or of a node, whichever tool made it, or one file.
fn show(path: &Path) -> Result<Exit, Failure> {
    let files = if path.is_dir() {
        FILES.iter().map(|name| path.join(name)).filter(|file| file.exists()).chain(nodes(path)?).collect()
    } else {
        vec![path.to_owned()]
    };
    if files.is_empty() {
        return Err(Failure::usage(format!("{} has none of these files: {}", path.display(), FILES.join(", "))));
    }
    let mut rows = Vec::new();
    for file in files {
        for certificate in certificates_in(&file).map_err(Failure::usage)? {
            let expiry = rfc3339(WallTime(certificate.not_after_unix_s * 1_000));
            let names = if certificate.names.is_empty() { certificate.subject } else { certificate.names.join(",") };
            rows.push([file.display().to_string(), expiry, names.replace(char::is_control, "?")]);
        }
    }
    if let Some(screen) = Screen::of_stdout() {
        return print(&for_a_terminal(screen, rows));
    }
    let rows = rows.into_iter().map(|[file, expiry, names]| [file, date(&expiry), names]);
    print(&table(&[["file", "expires", "names"].map(str::to_owned)].into_iter().chain(rows).collect::<Vec<_>>()))
}

/// Formats rows of file, expiry and names. The names are wrapped and not shortened, because people look for a missing one.
fn for_a_terminal(screen: Screen, rows: Vec<[String; 3]>) -> String {
    let rows = rows.into_iter().map(|[file, expiry, names]| {
        let expiry = match time_until(&expiry) {
            None => Cell::new(Tone::Trouble, format!("{} (expired)", date(&expiry))),
            Some(left) if left < EXPIRES_SOON => Cell::new(Tone::Warning, format!("{} (soon)", date(&expiry))),
            Some(_) => date(&expiry).into(),
        };
        [Cell::name(&file), expiry, escaped(&names.replace(',', ", ")).into()]
    });
    listing(screen, ["file", "expires", "names"].map(Column::essential), &rows.collect::<Vec<_>>())
}

fn date(timestamp: &str) -> String {
    timestamp.chars().take(10).collect()
}

/// The certificates of all nodes.
fn nodes(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.map_err(|error| failed(dir, &error))?;
    let mut nodes: Vec<_> = entries.into_iter().map(|entry| entry.path().join("node.pem")).collect();
    nodes.retain(|node| node.exists());
    nodes.sort();
    Ok(nodes)
}

/// Who can read a file.
#[derive(Clone, Copy)]
enum Readers {
    Owner = 0o600,
    All = 0o644,
}

/// The CA of a cluster.
struct Ca<'a> {
    dir: &'a Path,
    params: CertificateParams,
    issuer: Issuer<'static, KeyPair>,
}

impl<'a> Ca<'a> {
    fn open(dir: &'a Path) -> Result<Self, Failure> {
        let file = dir.join("ca.key");
        let pem = read(&file)?;
        let key = KeyPair::from_pem(&pem).map_err(|error| Failure::usage(format!("{}: {error}", file.display())))?;
        let own = CertificateDer::from_pem_slice(read(&dir.join("ca.pem"))?.as_bytes());
        let own = own.map_err(|error| Failure::usage(format!("{}: {error}", dir.join("ca.pem").display())))?;
        if !own.windows(key.public_key_raw().len()).any(|part| part == key.public_key_raw()) {
            return Err(Failure::usage(format!("{} is not the key of the ca.pem beside it", file.display())));
        }
        Ok(Self::of(dir, key))
    }

    /// The CA with this key. Its name and extensions are derived from the key, so `ca.pem` does not have to be parsed.
    fn of(dir: &'a Path, key: KeyPair) -> Self {
        let mut params = CertificateParams::default();
        let id = params.key_identifier(&key).iter().take(4).fold(0, |id, byte| id << 8 | u32::from(*byte));
        params.distinguished_name.push(DnType::CommonName, format!("Lockstead CA {id:08x}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        set_validity(&mut params, CA_VALIDITY);
        Self { dir, params: params.clone(), issuer: Issuer::new(params, key) }
    }

    /// Writes the certificates of the CA and of the administrator.
    fn write_own(&self) -> Result<(), Failure> {
        let own = self.params.self_signed(self.issuer.key()).map_err(internal)?.pem();
        write(&self.dir.join("ca.pem"), &own, Readers::All)?;
        let admin = self.sign(&[ADMIN_NAME.to_owned()], &[ExtendedKeyUsagePurpose::ClientAuth])?;
        write(&self.dir.join("admin.pem"), &admin, Readers::Owner)
    }

    fn add_node(&self, names: &Names) -> Result<(), Failure> {
        let dir = self.dir.join(names.dir_name());
        make_dir(&dir).map_err(|error| failed(&dir, &error))?;
        let usages = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // Operators also connect to a node from its own machine, and the other nodes expect `NODE_NAME`.
        let mut all = names.0.clone();
        for more in ["127.0.0.1", "localhost", NODE_NAME] {
            if !all.iter().any(|name| name == more) {
                all.push(more.to_owned());
            }
        }
        let signed = self.sign(&all, &usages)?;
        write(&dir.join("node.pem"), &format!("{NAMES_PREFIX}{}\n{signed}", names.0.join(",")), Readers::Owner)?;
        let ca = read(&self.dir.join("ca.pem"))?;
        write(&dir.join("ca.pem"), &ca, Readers::All)
    }

    /// Makes a key and its certificate, and returns both as PEM.
    fn sign(&self, names: &[String], usages: &[ExtendedKeyUsagePurpose]) -> Result<String, Failure> {
        let mut params = CertificateParams::new(names).map_err(Failure::usage)?;
        params.distinguished_name.push(DnType::CommonName, names[0].as_str());
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages.to_vec();
        set_validity(&mut params, NODE_VALIDITY);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(internal)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(internal)?;
        Ok(key.serialize_pem() + &certificate.pem())
    }
}

fn set_validity(params: &mut CertificateParams, validity: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - BACKDATE).into();
    params.not_after = (now + validity).into();
}

fn make_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

fn read(file: &Path) -> Result<String, Failure> {
    let bytes = fs::File::open(file).and_then(saved_text::read_pem).map_err(|error| failed(file, &error))?;
    saved_text::pem(&bytes).map_err(|why| Failure::usage(format!("{}: {why}", file.display())))
}

/// Writes a file atomically.
fn write(file: &Path, text: &str, readers: Readers) -> Result<(), Failure> {
    let new = file.with_extension("new");
    let written = OpenOptions::new().create(true).truncate(true).write(true).mode(readers as u32).open(&new);
    let written = written.and_then(|mut out| out.write_all(text.as_bytes()).and_then(|()| out.sync_all()));
    written.and_then(|()| fs::rename(&new, file)).map_err(|error| failed(file, &error))
}

fn failed(file: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("{}: {error}", file.display()))
}

fn internal(error: rcgen::Error) -> Failure {
    Failure::new(Exit::Internal, error)
}

fn print(text: &str) -> Result<Exit, Failure> {
    print_line(text.as_bytes()).map_err(|error| Failure::new(Exit::Internal, error))?;
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_the_whole_first_label_of_three_or_more() {
        assert_eq!(parse_names("*.locks.svc,n1").unwrap().dir_name(), "_wildcard.locks.svc");
        for wrong in ["*", "*.", "*.lockstead", "*.com.", "n*.a.b", "a.*.b.c", "*.*.a.b", "*.a.b:7401", "*.a.b/c"] {
            assert!(parse_names(wrong).unwrap_err().contains("not a valid wildcard"), "{wrong:?}");
        }
    }

    #[test]
    fn a_node_has_host_names_and_addresses_without_ports() {
        assert_eq!(parse_names("n1.example, 10.0.0.1,::1").unwrap().0, ["n1.example", "10.0.0.1", "::1"]);
        for wrong in ["", "n1:7401", "n1,", "../n1", "-n1", "n 1", "http://n1"] {
            assert!(parse_names(wrong).unwrap_err().contains("neither"), "{wrong:?}");
        }
    }
}
