//! The format of bearer tokens: long enough not to be guessed, and limited to characters that are valid in a header.

/// Maximum token length. The whole request head is limited to 16 KiB.
pub const MAX_BYTES: usize = 4096;

/// Minimum token length. A shorter token could be guessed.
pub const MIN_BYTES: usize = 16;

/// Reads a token from a file or Secret, ignoring the byte order mark and the newline that editors and shells add.
///
/// # Errors
/// Why the token is invalid. The message never contains the token.
pub fn of(text: &[u8]) -> Result<&[u8], String> {
    if text.starts_with(b"\xff\xfe") || text.starts_with(b"\xfe\xff") {
        return Err("it is saved as UTF-16; save it as UTF-8".to_owned());
    }
    let token = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).trim_ascii_end();
    if token.is_empty() {
        return Err("it is empty".to_owned());
    }
    if !(MIN_BYTES..=MAX_BYTES).contains(&token.len()) {
        return Err(format!("a token is {MIN_BYTES} to {MAX_BYTES} characters long"));
    }
    if !is_token(token) {
        return Err("a token can have only [A-Za-z0-9-._~+/], and '=' at its end".to_owned());
    }
    Ok(token)
}

/// Whether RFC 6750 allows the text as a token (`b64token`), whatever its length.
#[must_use]
pub fn is_token(token: &[u8]) -> bool {
    let padding = token.iter().rev().take_while(|byte| **byte == b'=').count();
    let body = &token[..token.len() - padding];
    let allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~+/".contains(byte);
    !body.is_empty() && body.iter().all(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_final_line_end_is_ignored_and_invalid_tokens_have_a_message() {
        assert_eq!(of(b"0123456789abcdef-._~+/==\n"), Ok(&b"0123456789abcdef-._~+/=="[..]));
        assert_eq!(of("\u{feff}0123456789abcdef\r\n".as_bytes()), Ok(&b"0123456789abcdef"[..]));
        assert!(of(b"\xff\xfe0\x001\x00").is_err_and(|error| error.contains("UTF-16")));
        for (text, message) in
            [("\n", "empty"), ("tooshort", "16 to 4096"), ("0123456789 0123456789", "can have only")]
        {
            assert!(of(text.as_bytes()).is_err_and(|error| error.contains(message)), "{text:?}");
        }
    }
}
