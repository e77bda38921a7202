//! A reader of server-sent events, as far as nodes use them: lines end in LF or CRLF.

/// A state of 16 MiB has no more JSON than this, whatever has to be escaped.
const BLOCK_BYTES_MAX: usize = 128 << 20;

/// The fields between two empty lines.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) event: String,
    pub(crate) data: Vec<u8>,
    pub(crate) id: Option<String>,
}

/// A block has more than [`BLOCK_BYTES_MAX`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TooLong;

/// Turns the bytes of one stream into blocks.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    line: Vec<u8>,
    block: Block,
}

impl Reader {
    /// Takes bytes from the front of `bytes` until a block is whole.
    pub(crate) fn next(&mut self, bytes: &mut &[u8]) -> Result<Option<Block>, TooLong> {
        while let Some(part) = bytes.split_inclusive(|byte| *byte == b'\n').next() {
            *bytes = &bytes[part.len()..];
            if self.line.len() + part.len() + self.block.data.len() > BLOCK_BYTES_MAX {
                return Err(TooLong);
            }
            self.line.extend(part);
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.line);
                let line = line.strip_suffix(b"\r\n").unwrap_or(&line[..line.len() - 1]);
                if line.is_empty() {
                    return Ok(Some(std::mem::take(&mut self.block)));
                }
                self.block.add(line);
            }
        }
        Ok(None)
    }
}

impl Block {
    fn add(&mut self, line: &[u8]) {
        let mut parts = line.splitn(2, |byte| *byte == b':');
        let (field, value) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let value = value.strip_prefix(b" ").unwrap_or(value);
        match field {
            b"event" => self.event = String::from_utf8_lossy(value).into_owned(),
            b"id" => self.id = Some(String::from_utf8_lossy(value).into_owned()),
            b"data" => {
                self.data.extend((!self.data.is_empty()).then_some(b'\n'));
                self.data.extend(value);
            }
            _comment_or_unknown => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_the_same_wherever_the_bytes_are_cut_and_half_a_block_is_none() {
        let stream =
            ": alive\nid: 1\n\nevent:held\r\ndata: {\"é\":\ndata: 1}\r\nretry: 5\nid: 2\n\r\nevent: ended\nid: 3\n";
        let expected = [
            Block { id: Some("1".to_owned()), ..Block::default() },
            Block { event: "held".to_owned(), data: "{\"é\":\n1}".into(), id: Some("2".to_owned()) },
        ];
        for size in 1..=stream.len() {
            let (mut reader, mut blocks) = (Reader::default(), Vec::new());
            for mut chunk in stream.as_bytes().chunks(size) {
                blocks.extend(std::iter::from_fn(|| reader.next(&mut chunk).unwrap()));
            }
            assert_eq!(blocks, expected, "in chunks of {size}");
        }
    }
}
