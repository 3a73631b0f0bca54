//! Nodes, and sets of them.

use std::fmt;
use std::ops::{BitAnd, BitOr, Index, IndexMut, Sub};

/// The nodes, in the hash order of the modeled key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Name {
    A,
    B,
    C,
    D,
}

const NAMES: &[Name] = &[Name::A, Name::B, Name::C, Name::D];

impl<T, const N: usize> Index<Name> for [T; N] {
    type Output = T;

    #[inline]
    fn index(&self, name: Name) -> &T {
        &self[name as usize]
    }
}

impl<T, const N: usize> IndexMut<Name> for [T; N] {
    #[inline]
    fn index_mut(&mut self, name: Name) -> &mut T {
        &mut self[name as usize]
    }
}

/// A set of nodes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Nodes(u8);

impl Nodes {
    pub(super) const NONE: Nodes = Nodes(0);

    #[inline]
    pub(super) const fn first(count: u8) -> Nodes {
        Nodes((1 << count) - 1)
    }

    #[inline]
    pub(super) const fn of(name: Name) -> Nodes {
        Nodes(1 << name as u8)
    }

    #[inline]
    pub(super) fn has(self, name: Name) -> bool {
        !(self & Nodes::of(name)).is_empty()
    }

    #[inline]
    pub(super) fn set(&mut self, name: Name, is_member: bool) {
        *self = if is_member { *self | Nodes::of(name) } else { *self - Nodes::of(name) };
    }

    #[inline]
    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    #[inline]
    pub(super) fn len(self) -> u8 {
        self.0.count_ones() as u8
    }

    #[inline]
    pub(super) fn iter(self) -> impl Iterator<Item = Name> {
        NAMES.iter().copied().filter(move |name| self.has(*name))
    }

    #[inline]
    pub(super) fn filter(self, is_kept: impl Fn(Name) -> bool) -> Nodes {
        self.iter().filter(|name| is_kept(*name)).collect()
    }

    #[inline]
    pub(super) fn subsets(self) -> impl Iterator<Item = Nodes> {
        (0..=self.0).map(Nodes).filter(move |subset| (*subset - self).is_empty())
    }
}

impl FromIterator<Name> for Nodes {
    #[inline]
    fn from_iter<T: IntoIterator<Item = Name>>(names: T) -> Nodes {
        names.into_iter().fold(Nodes::NONE, |nodes, name| nodes | Nodes::of(name))
    }
}

impl BitAnd for Nodes {
    type Output = Nodes;

    #[inline]
    fn bitand(self, other: Nodes) -> Nodes {
        Nodes(self.0 & other.0)
    }
}

impl BitOr for Nodes {
    type Output = Nodes;

    #[inline]
    fn bitor(self, other: Nodes) -> Nodes {
        Nodes(self.0 | other.0)
    }
}

impl Sub for Nodes {
    type Output = Nodes;

    #[inline]
    fn sub(self, other: Nodes) -> Nodes {
        Nodes(self.0 & !other.0)
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
