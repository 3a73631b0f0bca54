//! Reads an HTTP body or a gRPC message and decompresses it, within the size limit and the memory budget.

use std::io::{self, Write};

use bytes::{Buf, Bytes};
use flate2::write::MultiGzDecoder;
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_process::causes::{causes, one_line};
use http::Response;
use http::header::CONTENT_ENCODING;
use http_body::Body;
use http_body_util::BodyExt;
use thiserror::Error;

use crate::loaders::budget::{GroupBudget, Reservation, enlarge};
use crate::loaders::freshness::elements;

/// The memory of a gzip decoder: its window, its tables and its output buffer.
const DECODER_BYTES: usize = 96 << 10;

/// Why a body cannot be read.
#[derive(Debug, Error)]
pub(crate) enum BodyError<E: std::error::Error + 'static> {
    #[error("the connection closed early: {}", causes(.0))]
    Closed(E),
    #[error("the value is larger than {MAX_VALUE_BYTES} bytes, the maximum value size")]
    TooLarge,
    #[error("it sent a value with the Content-Encoding {0:.64}, but nodes accept only gzip")]
    Encoding(String),
    #[error("it sent a compressed value that is not valid gzip: {0}")]
    Corrupt(#[from] io::Error),
}

/// How content is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Identity,
    Gzip,
}

/// Sizes of content in bytes, after decompression.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SizeLimits {
    /// Is reserved at first if the size is not known.
    pub(crate) usual: usize,
    pub(crate) max: usize,
}

/// Reads the value in an HTTP response. `usual_bytes` is the size that few values exceed.
pub(crate) async fn read_value<B>(
    response: Response<B>,
    budget: &GroupBudget,
    usual_bytes: usize,
) -> Result<(Bytes, Reservation), BodyError<B::Error>>
where
    B: Body<Data = Bytes, Error: std::error::Error + 'static> + Unpin,
{
    let encoding = content_encoding(&response).map_err(BodyError::Encoding)?;
    let limits = SizeLimits { usual: usual_bytes, max: MAX_VALUE_BYTES as usize };
    read(response.into_body(), encoding, limits, budget).await
}

/// Reads a body after reserving memory for it.
pub(crate) async fn read<B>(
    body: B,
    encoding: Encoding,
    limits: SizeLimits,
    budget: &GroupBudget,
) -> Result<(Bytes, Reservation), BodyError<B::Error>>
where
    B: Body<Data = Bytes, Error: std::error::Error + 'static> + Unpin,
{
    let SizeLimits { usual: usual_bytes, max: limit } = limits;
    let declared = body.size_hint().exact().map(|len| usize::try_from(len).unwrap_or(usize::MAX));
    let (mut capacity, overhead) = match (declared, encoding) {
        (Some(len), Encoding::Identity) if len > limit => return Err(BodyError::TooLarge),
        (_, Encoding::Identity) => (declared.unwrap_or(usual_bytes), 0),
        // Not a guess from the compressed size: a load that outgrows its reservation asks for the largest value.
        (_, Encoding::Gzip) => (usual_bytes, DECODER_BYTES),
    };
    let mut reserved = budget.reserve((capacity + overhead) as u64).await;
    let mut reader = Reader::new(body, encoding, declared.unwrap_or_default().min(capacity));
    while reader.advance().await? {
        let len = reader.content().len();
        if len > limit {
            return Err(BodyError::TooLarge);
        }
        if len > capacity {
            capacity = limit;
            reserved = enlarge(reserved, (capacity + overhead) as u64).await;
        }
    }
    let mut value = std::mem::take(reader.content());
    if value.len() > limit {
        return Err(BodyError::TooLarge);
    }
    value.shrink_to_fit();
    Ok((value.into(), reserved))
}

/// Reads up to `max_bytes` of a body, or as much of it as is readable.
pub(crate) async fn read_beginning<B>(response: Response<B>, max_bytes: usize) -> Vec<u8>
where
    B: Body<Data = Bytes, Error: std::error::Error + 'static> + Unpin,
{
    let Ok(encoding) = content_encoding(&response) else { return Vec::new() };
    let mut reader = Reader::new(response.into_body(), encoding, 0);
    while reader.content().len() < max_bytes && matches!(reader.advance().await, Ok(true)) {}
    reader.content().truncate(max_bytes);
    std::mem::take(reader.content())
}

/// The encoding of a response, or the name of one that is not supported.
fn content_encoding<B: Body>(response: &Response<B>) -> Result<Encoding, String> {
    if !response.headers().contains_key(CONTENT_ENCODING) {
        return Ok(Encoding::Identity);
    }
    let encodings = elements(response.headers(), CONTENT_ENCODING).map(str::to_ascii_lowercase);
    let encodings: Vec<String> = encodings.filter(|it| !it.is_empty() && it != "identity").collect();
    match encodings.join(", ").as_str() {
        "" => Ok(Encoding::Identity),
        "gzip" | "x-gzip" if response.body().size_hint().exact() == Some(0) => Ok(Encoding::Identity),
        "gzip" | "x-gzip" => Ok(Encoding::Gzip),
        other => Err(one_line(other.as_bytes())),
    }
}

/// Decodes a body in small steps, so that its size can be checked in between.
struct Reader<B> {
    body: B,
    /// Received, but not decoded yet.
    pending: Bytes,
    decoder: Decoder,
}

enum Decoder {
    Identity(Vec<u8>),
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
}

impl<B: Body<Data = Bytes, Error: std::error::Error + 'static> + Unpin> Reader<B> {
    fn new(body: B, encoding: Encoding, capacity: usize) -> Self {
        let content = Vec::with_capacity(capacity);
        let decoder = match encoding {
            Encoding::Identity => Decoder::Identity(content),
            Encoding::Gzip => Decoder::Gzip(Box::new(MultiGzDecoder::new(content))),
        };
        Reader { body, pending: Bytes::new(), decoder }
    }

    /// What has been decoded so far.
    fn content(&mut self) -> &mut Vec<u8> {
        match &mut self.decoder {
            Decoder::Identity(content) => content,
            Decoder::Gzip(decoder) => decoder.get_mut(),
        }
    }

    /// Decodes the next part of the body. Returns false when the content is complete.
    async fn advance(&mut self) -> Result<bool, BodyError<B::Error>> {
        if !self.pending.is_empty() {
            // A few kilobytes can expand to megabytes, and hits are served by the same threads.
            tokio::task::yield_now().await;
        }
        while self.pending.is_empty() {
            let Some(frame) = self.body.frame().await else {
                if let Decoder::Gzip(decoder) = &mut self.decoder {
                    decoder.try_finish()?;
                }
                return Ok(false);
            };
            let frame = frame.map_err(BodyError::Closed)?;
            self.pending = frame.into_data().unwrap_or_default();
        }
        let used = match &mut self.decoder {
            Decoder::Identity(content) => content.write(&self.pending)?,
            // One call produces at most 32 KiB.
            Decoder::Gzip(decoder) => decoder.write(&self.pending)?,
        };
        if used == 0 {
            return Err(io::Error::from(io::ErrorKind::InvalidData).into());
        }
        self.pending.advance(used);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use futures::{FutureExt, stream};
    use http_body::Frame;
    use http_body_util::{Full, StreamBody};

    use super::*;
    use crate::loaders::budget::LoadMemory;

    const MIB: usize = 1 << 20;

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    fn response<B>(encoding: &str, body: B) -> Response<B> {
        Response::builder().header(CONTENT_ENCODING, encoding).body(body).unwrap()
    }

    async fn read(encoding: &str, body: Vec<u8>) -> Result<Bytes, BodyError<Infallible>> {
        let budget = LoadMemory::new(64 << 20).group();
        Ok(read_value(response(encoding, Full::from(body)), &budget, MIB).await?.0)
    }

    #[tokio::test]
    async fn gzip_is_decoded_however_it_is_split() {
        let body = [gzip(b"two "), gzip(b"members")].concat();
        for size in 1..=body.len() {
            let frames =
                body.chunks(size).map(|part| Ok::<_, Infallible>(Frame::data(Bytes::from(part.to_vec()))));
            let response = response("GZip", StreamBody::new(stream::iter(frames)));
            let value = read_value(response, &LoadMemory::new(64 << 20).group(), MIB).await;
            assert_eq!(value.unwrap().0, "two members", "{size} bytes per frame");
        }
        assert_eq!(read("gzip", Vec::new()).await.unwrap(), "");
        assert_eq!(read("identity", b"plain".to_vec()).await.unwrap(), "plain");
        assert_eq!(read_beginning(response("gzip", Full::<Bytes>::from(body)), 5).await, b"two m");
    }

    #[tokio::test]
    async fn a_damaged_or_unknown_encoding_is_never_a_value() {
        let body = gzip(b"a value, a value, a value");
        for length in 1..body.len() {
            let result = read("gzip", body[..length].to_vec()).await;
            assert!(matches!(result, Err(BodyError::Corrupt(_))), "{length} bytes: {result:?}");
        }
        let mut wrong_sum = body.clone();
        wrong_sum[body.len() - 5] ^= 1;
        assert!(matches!(read("gzip", wrong_sum).await, Err(BodyError::Corrupt(_))));
        for encoding in ["br", "gzip, gzip"] {
            assert!(read(encoding, body.clone()).await.unwrap_err().to_string().contains(encoding));
        }
    }

    #[tokio::test]
    async fn the_limit_and_the_budget_apply_to_the_decompressed_size() {
        let mebibyte = gzip(&vec![0; MIB]);
        assert_eq!(read("gzip", mebibyte.repeat(8)).await.unwrap().len(), 8 * MIB);
        let one_more = [mebibyte.repeat(8), gzip(b"x")].concat();
        assert!(matches!(read("gzip", one_more).await, Err(BodyError::TooLarge)));

        let budget = LoadMemory::new(64 << 20);
        let group = budget.group();
        let gibibyte = response("gzip", Full::<Bytes>::from(mebibyte.repeat(1024)));
        let mut reading = Box::pin(read_value(gibibyte, &group, MIB));
        let mut most = 0;
        let result = loop {
            match (&mut reading).now_or_never() {
                Some(result) => break result,
                None => most = most.max(budget.taken()),
            }
        };
        assert!(matches!(result, Err(BodyError::TooLarge)));
        assert_eq!((most, budget.taken()), ((8 * MIB + DECODER_BYTES) as u64, 0));
    }
}
