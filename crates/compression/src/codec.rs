//! A zstd dictionary, and the contexts that all dictionaries of the process share.

use std::cell::RefCell;
use std::io::Cursor;
use std::sync::Arc;

use groupcache_store::cache::Dictionary;
use parking_lot::{Mutex, MutexGuard};
use zstd::zstd_safe::{CCtx, CDict, CParameter, DCtx, DDict, DParameter, FrameFormat, compress_bound};

use crate::time_spent::{TimeSpent, Work};

/// Higher levels take much more time and memory for a few percent.
const LEVEL: i32 = 3;

/// Each takes up to 1 MiB and compresses 100 MB/s, so there is not one for each of a node's workers.
static COMPRESSORS: [Mutex<Option<CCtx<'static>>>; 2] = [const { Mutex::new(None) }; 2];

thread_local! {
    /// Hits must not wait for each other. It takes about 100 KiB.
    static DECOMPRESSOR: RefCell<Option<DCtx<'static>>> = const { RefCell::new(None) };
}

pub(crate) struct ZstdDictionary {
    compression: CDict<'static>,
    decompression: DDict<'static>,
    time: Arc<TimeSpent>,
}

impl ZstdDictionary {
    /// `content` is a trained dictionary, or any bytes that resemble the values.
    pub(crate) fn new(content: &[u8], time: Arc<TimeSpent>) -> Option<Self> {
        let compression = CDict::try_create(content, LEVEL)?;
        Some(ZstdDictionary { compression, decompression: DDict::try_create(content)?, time })
    }

    /// Like [`Dictionary::compress`], but its time is not counted.
    pub(crate) fn append_compressed(&self, value: &[u8], output: &mut Vec<u8>) -> bool {
        let mut context = lock_compressor();
        if context.is_none() {
            *context = new_compressor();
        }
        let Some(context) = context.as_mut() else { return false };
        output.reserve(compress_bound(value.len()));
        let start = output.len() as u64;
        let mut output = Cursor::new(output);
        output.set_position(start);
        context.compress_with_cdict(&mut output, value, &self.compression).is_ok()
    }

    fn decompress_with(
        &self,
        context: &mut Option<DCtx<'static>>,
        compressed: &[u8],
        length: usize,
    ) -> Option<Vec<u8>> {
        if context.is_none() {
            *context = new_decompressor();
        }
        let mut value = Vec::with_capacity(length);
        context.as_mut()?.decompress_using_ddict(&mut value, compressed, &self.decompression).ok()?;
        Some(value)
    }
}

impl Dictionary for ZstdDictionary {
    fn compress(&self, value: &[u8], output: &mut Vec<u8>) -> bool {
        self.time.measure(Work::Compress, || self.append_compressed(value, output))
    }

    fn decompress(&self, compressed: &[u8], length: usize) -> Option<Vec<u8>> {
        self.time.measure(Work::Decompress, || {
            DECOMPRESSOR.with_borrow_mut(|context| self.decompress_with(context, compressed, length))
        })
    }

    fn memory(&self) -> u64 {
        (self.compression.sizeof() + self.decompression.sizeof()) as u64
    }
}

fn lock_compressor() -> MutexGuard<'static, Option<CCtx<'static>>> {
    COMPRESSORS.iter().find_map(Mutex::try_lock).unwrap_or_else(|| COMPRESSORS[0].lock())
}

/// The store knows a value's length and dictionary. Repeating them would take a tenth of a compressed row.
fn new_compressor() -> Option<CCtx<'static>> {
    let mut context = CCtx::try_create()?;
    context.set_parameter(CParameter::Format(FrameFormat::Magicless)).ok()?;
    context.set_parameter(CParameter::ContentSizeFlag(false)).ok()?;
    context.set_parameter(CParameter::DictIdFlag(false)).ok()?;
    Some(context)
}

fn new_decompressor() -> Option<DCtx<'static>> {
    let mut context = DCtx::try_create()?;
    context.set_parameter(DParameter::Format(FrameFormat::Magicless)).ok()?;
    Some(context)
}
