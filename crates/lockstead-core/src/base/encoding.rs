//! How log, files and frames write values: bincode's standard configuration.
//!
//! All bytes that are read back go through [`decode_first`]. The bytes may be damaged or made up, so what they claim is
//! checked before memory is set aside for it.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// What one value may take in memory, in bytes. The largest frame has half of it: bincode counts an integer by its size
/// in memory, not by its (smaller) encoding.
const VALUE_BYTES_MAX: usize = 80 << 20;

/// Writes a value behind what is there already.
///
/// # Panics
/// For a form that is only read, or one that can't carry its value whole. All other values encode.
pub fn encode_onto<T: Serialize + ?Sized>(bytes: &mut Vec<u8>, value: &T) {
    bincode::serde::encode_into_std_write(value, bytes, bincode::config::standard())
        .expect("our types hold only what bincode encodes, and a Vec takes all bytes");
}

/// How many bytes [`encode_onto`] would write.
pub(crate) fn encoded_bytes<T: Serialize>(value: &T) -> usize {
    let mut size = bincode::enc::write::SizeWriter::default();
    bincode::serde::encode_into_writer(value, &mut size, bincode::config::standard())
        .expect("our types hold only what bincode encodes");
    size.bytes_written
}

/// Reads the value that the bytes begin with, and tells how many bytes it took.
///
/// # Errors
/// Why these bytes are no such value.
pub fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, usize), String> {
    let config = bincode::config::standard().with_limit::<VALUE_BYTES_MAX>();
    bincode::serde::decode_from_slice(bytes, config).map_err(|error| error.to_string())
}

/// Reads a value that takes all of the bytes.
///
/// # Errors
/// As [`decode_first`], and if something stands behind the value.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match decode_first(bytes)? {
        (value, used) if used == bytes.len() => Ok(value),
        (_, used) => Err(format!("{} bytes too many", bytes.len() - used)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claimed_length_allocates_nothing() {
        let mut bytes = vec![253];
        bytes.extend((1_u64 << 40).to_le_bytes());
        assert_eq!(decode::<String>(&bytes), Err("LimitExceeded".to_owned()));
        assert!(decode::<Vec<u64>>(&bytes).unwrap_err().contains("UnexpectedEnd"));
    }

    #[test]
    fn a_value_takes_all_of_its_bytes() {
        let mut bytes = vec![9];
        encode_onto(&mut bytes, &(1_u64, "ab"));
        assert_eq!(bytes, [9, 1, 2, b'a', b'b']);
        assert_eq!(encoded_bytes(&(1_u64, "ab")), 4);
        assert_eq!(decode(&bytes[1..]), Ok((1_u64, "ab".to_owned())));
        assert_eq!(decode::<u8>(&bytes), Err("4 bytes too many".to_owned()));
    }
}
