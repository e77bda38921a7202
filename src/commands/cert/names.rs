//! The value of `--node`.

use std::net::IpAddr;

/// The host names and IP addresses of one node. The first one is the name of its directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Names(pub(super) Vec<String>);

impl Names {
    /// The names that all nodes of `lockstead dev` share.
    pub(crate) fn of_this_machine(address: IpAddr) -> Self {
        Self(vec!["localhost".to_owned(), address.to_string()])
    }

    /// The name of the node's directory. It has no `*`, which a shell would expand.
    pub(super) fn dir_name(&self) -> String {
        self.0[0].replace('*', "_wildcard")
    }

    /// The first name, as it stands before a port.
    pub(crate) fn in_url(&self) -> String {
        let name = &self.0[0];
        if name.contains(':') { format!("[{name}]") } else { name.replace('*', "HOST") }
    }
}

pub(crate) fn parse_names(text: &str) -> Result<Names, String> {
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
