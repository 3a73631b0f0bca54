//! The forms in which `Group::cached_first` accepts its keys.
//!
//! Only a slice can be prefetched, because an iterator can be read just once. Two direct implementations, for slices
//! and for iterators, would overlap, so [`Prefetch`] tells them apart by their item type.

use std::borrow::Borrow;

use groupcache_store::cache::Caches;

/// A borrowed slice, array or `Vec` of keys, or an iterator of `&[u8]`.
pub trait KeyList<'a> {
    /// Prefetches the entries of the keys if possible, and returns the keys.
    fn prefetched(self, caches: &Caches) -> impl Iterator<Item = &'a [u8]>;
}

impl<'a, K, L> KeyList<'a> for L
where
    K: Borrow<[u8]> + ?Sized + 'a,
    L: IntoIterator<Item = &'a K> + Prefetch<K>,
{
    #[inline]
    fn prefetched(self, caches: &Caches) -> impl Iterator<Item = &'a [u8]> {
        self.prefetch(caches);
        self.into_iter().map(K::borrow)
    }
}

/// Prefetches the entries of a list whose items are `&K`.
pub trait Prefetch<K: ?Sized> {
    /// Brings the entries into the CPU cache. Has no other effect.
    fn prefetch(&self, caches: &Caches);
}

impl<K: Borrow<[u8]>, L: AsRef<[K]>> Prefetch<K> for L {
    #[inline]
    fn prefetch(&self, caches: &Caches) {
        caches.prefetch(self.as_ref());
    }
}

impl<L> Prefetch<[u8]> for L {
    fn prefetch(&self, _: &Caches) {}
}
