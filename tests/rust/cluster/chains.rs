//! Certificates of other tools: chains, key usages, dates, encodings and TLS versions.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use lockstead_chaos::http::{Conn, request};
use lockstead_chaos::process::isolated;
use lockstead_raft::Tls;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustix::process::Signal;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;

use crate::cluster::secure::start;
use crate::harness::clock::{eventually, secs};
use crate::harness::node::LOCKSTEAD;

struct Signed {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Signed {
    fn new(name: &str, by: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let (mut params, key) = (CertificateParams::new([name.to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let signed = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.issuer));
        Self { pem: signed.unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// It is valid until the last second of `year`.
    fn ca(name: &str, by: Option<&Self>, year: i32) -> Self {
        Self::new(name, by, |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.not_after = date_time_ymd(year, 12, 31) + secs(86_399);
        })
    }

    fn node(by: &Self) -> Self {
        Self::new("peer.lockstead", Some(by), |_| ())
    }

    fn with_key(&self) -> String {
        self.issuer.key().serialize_pem() + &self.pem
    }
}

/// Writes the files as cert-manager names them, but with the leaf last.
fn write(dir: &Path, cas: &[&Signed], chain: &[&Signed]) {
    let pem = |all: &[&Signed]| all.iter().map(|one| one.pem.as_str()).collect::<String>();
    fs::write(dir.join("ca.crt"), pem(cas)).unwrap();
    fs::write(dir.join("tls.key"), chain.last().unwrap().issuer.key().serialize_pem()).unwrap();
    fs::write(dir.join("tls.crt"), pem(chain)).unwrap();
}

/// Runs the program in `dir`: whether it succeeded, and all that it printed.
fn run(dir: &Path, line: &str) -> (bool, String) {
    let ran = isolated(LOCKSTEAD).current_dir(dir).args(line.split(' ')).output().unwrap();
    (ran.status.success(), String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap())
}

fn save_as_utf16(file: &Path) {
    let text = format!("\u{FEFF}{}", fs::read_to_string(file).unwrap().replace('\n', "\r\n"));
    fs::write(file, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
}

#[test]
fn a_chain_expires_with_the_first_certificate_that_it_needs() {
    let (home, root) = (TempDir::new().unwrap(), Signed::ca("root", None, 9999));
    let [needed, spare, old] =
        [("needed", 2999), ("spare", 2500), ("old", 2001)].map(|(name, year)| Signed::ca(name, Some(&root), year));
    let node = Signed::new("peer.lockstead", Some(&needed), |params| params.serial_number = Some(vec![7; 32].into()));
    write(home.path(), &[&old, &root], &[&old, &spare, &needed, &node]);
    let (tls, end) = (Tls::open(home.path()).unwrap(), date_time_ymd(3000, 1, 1));
    assert_eq!(tls.expiry().node_unix_s, 32_503_679_999);
    assert_eq!(tls.readiness((end - secs(1)).into()), Ok(()));
    let why = tls.readiness(end.into()).unwrap_err().to_string();
    assert_eq!(why, "a certificate in tls.crt expired on 2999-12-31: replace the file");
    let (_, shown) = run(home.path(), "cert show .");
    assert!(
        ["9999-12-31", "2999-12-31", "tls.crt", "peer.lockstead"].iter().all(|part| shown.contains(part)),
        "{shown}"
    );

    write(home.path(), &[&root], &[&old, &Signed::node(&old)]);
    assert_eq!(
        Tls::open(home.path()).unwrap_err().why,
        "the intermediate certificate CN=old: it expired on 2001-12-31"
    );
}

#[test]
fn files_that_work_in_some_roles_only_start_a_node_but_replace_no_good_ones() {
    let (root, old) = (Signed::ca("root", None, 9999), Signed::ca("old", None, 2001));
    let only = |usage| Signed::new("peer.lockstead", Some(&root), |params| params.extended_key_usages = vec![usage]);
    let for_servers = Signed::new("for-servers", Some(&root), |params| {
        (params.is_ca, params.extended_key_usages) = (IsCa::Ca(BasicConstraints::Unconstrained), vec![ServerAuth]);
    });
    let early = || Signed::new("a.example", None, |params| params.not_before = date_time_ymd(2999, 1, 1));
    let check = |what: &str, change: &dyn Fn(&Path)| {
        let home = TempDir::new().unwrap();
        write(home.path(), &[&root], &[&Signed::node(&root)]);
        let good = Tls::open(home.path()).unwrap();
        change(home.path());
        let flawed = Tls::open(home.path()).unwrap();
        change(home.path());
        good.reload();
        flawed.reload();
        assert_eq!((good.has_refused_files(), flawed.has_refused_files()), (true, false), "{what}");
    };
    check("a leaf for servers", &|dir| write(dir, &[&root], &[&only(ServerAuth)]));
    check("an issuer for servers", &|dir| write(dir, &[&root], &[&for_servers, &Signed::node(&for_servers)]));
    check("an expired CA", &|dir| write(dir, &[&root, &old], &[&Signed::node(&old)]));
    check("public, for clients", &|dir| fs::write(dir.join("public.pem"), only(ClientAuth).with_key()).unwrap());
    check("public, too early", &|dir| fs::write(dir.join("public.pem"), early().with_key()).unwrap());
}

#[test]
fn a_wildcard_is_renewed_from_files_that_windows_saved() {
    let home = TempDir::new().unwrap();
    assert!(run(home.path(), "cert new . --node *.locks.svc").1.contains("https://HOST.locks.svc:7401"));
    let dir = home.path().join("_wildcard.locks.svc");
    for file in ["node.pem", "ca.pem", "../ca.pem", "../ca.key"] {
        save_as_utf16(&dir.join(file));
    }
    Tls::open(&dir).unwrap();
    assert!(run(home.path(), "cert renew .").0);
    let tls = Tls::open(&dir).unwrap();
    assert_eq!(["n1.locks.svc", "locks.svc", "a.n1.locks.svc"].map(|host| tls.has_name(host)), [true, false, false]);
}

#[test]
fn the_check_and_the_node_refuse_a_bundle_whose_second_ca_is_in_quotes() {
    let (home, root, other) =
        (TempDir::new().unwrap(), Signed::ca("root", None, 9999), Signed::ca("other", None, 9999));
    write(home.path(), &[&root], &[&Signed::node(&root)]);
    fs::write(home.path().join("ca.crt"), format!("{}{:?}", root.pem, other.pem)).unwrap();
    assert!(Tls::open(home.path()).unwrap_err().why.contains("remove quotes"));
    let (is_fine, said) = run(home.path(), "serve --check --bootstrap --data-dir data --tls-dir .");
    assert!(!is_fine && said.contains("ca.crt") && said.contains("remove quotes"), "{said}");
}

#[test]
fn a_node_serves_clients_of_all_kinds_and_is_ready_only_while_its_ca_is_valid() {
    let (mut cluster, certs, _home) = start(1);
    let (dir, address) = (certs.dir(), cluster.node(1).api_address);
    let read = |file| fs::read_to_string(dir.join(file)).unwrap();
    let (ca, mut roots) = (read("ca.pem"), RootCertStore::empty());
    roots.add(CertificateDer::from_pem_slice(ca.as_bytes()).unwrap()).unwrap();
    let tls12 = ClientConfig::builder_with_provider(Arc::clone(certs.stranger().crypto_provider()));
    let tls12 = tls12.with_protocol_versions(&[&rustls::version::TLS12]).unwrap();
    let tls12 = Arc::new(tls12.with_root_certificates(roots).with_no_client_auth());
    let get = |at| Conn::open_tls(at, Arc::clone(&tls12))?.call(&request("GET", "/metrics", None), secs(20));
    let refused = get(address).unwrap();
    assert_eq!((refused.status, refused.header("www-authenticate")), (401, Some(r#"Bearer realm="lockstead""#)));

    let call = |line: &str| run(dir, &format!("{line} --ca ca.pem --endpoints https://{address}"));
    let (_, made) = call("key new a --allow read:* --cert admin.pem");
    fs::write(dir.join("key"), made.lines().next().unwrap()).unwrap();
    fs::write(dir.join("admin.pem"), ca.clone() + &read("admin.pem")).unwrap();
    for file in ["ca.pem", "admin.pem", "key"] {
        save_as_utf16(&dir.join(file));
    }
    for listed in [call("list --cert admin.pem"), call("list --key-file key")] {
        assert!(listed.0 && !listed.1.contains("no rights"), "{listed:?}");
    }

    // The same CA, but expired.
    let (mut params, key) = (CertificateParams::default(), KeyPair::from_pem(&read("ca.key")).unwrap());
    let subject = lockstead_raft::certificates_in(&dir.join("ca.pem")).unwrap().remove(0).subject;
    params.distinguished_name.push(DnType::CommonName, subject.strip_prefix("CN=").unwrap());
    params.not_after = date_time_ymd(2001, 1, 1);
    let expired = Signed { pem: params.self_signed(&key).unwrap().pem(), issuer: Issuer::new(params, key) };
    let only_cn = Signed::new("admin.lockstead", Some(&expired), |params| params.subject_alt_names.clear());
    fs::write(dir.join("cn.pem"), only_cn.with_key()).unwrap();
    let listed = call("list --cert cn.pem");
    assert!(!listed.0 && listed.1.contains("lacks the subject alternative name admin.lockstead"), "{listed:?}");

    fs::write(dir.join("127.0.0.1/ca.pem"), expired.pem).unwrap();
    cluster.kill_all();
    cluster.node(1).start();
    eventually("it says why", secs(20), || {
        cluster.api(1).reason_not_ready().filter(|why| why == "certificate_expired")
    });
    fs::write(dir.join("127.0.0.1/ca.pem"), ca).unwrap();
    cluster.node(1).signal(Signal::HUP);
    cluster.wait_until_ready();
}
