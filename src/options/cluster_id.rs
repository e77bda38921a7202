//! A cluster's id, as the command line takes it.

use lockstead_core::ClusterId;

/// Reads the id of a cluster.
pub(crate) fn parse(text: &str) -> Result<ClusterId, String> {
    text.to_ascii_lowercase().parse().map_err(|_| "allowed: 32 hex digits, as `lockstead status` shows them".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_id_is_taken_in_capitals_too() {
        let id = ClusterId(0x7b0d_00ff);
        assert_eq!((parse(&id.to_string()), parse(&id.to_string().to_uppercase())), (Ok(id), Ok(id)));
        assert!(parse("7B0D").unwrap_err().contains("32 hex digits"));
    }
}
