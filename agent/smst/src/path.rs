//! Paths, whose bits give a leaf's position from the root down.

/// The path from the root to a leaf. Bit 0 is the most significant bit of the first byte; 0 goes left, 1 goes right.
pub type Path = [u8; 32];

/// Number of bits in a path, which is also the maximum depth of a leaf.
pub(crate) const BITS: usize = 256;

/// Returns whether the path goes right at `depth`.
pub(crate) fn bit(path: &Path, depth: usize) -> bool {
    let byte = path.get(depth / 8).copied().unwrap_or_default();
    byte >> (7 - depth % 8) & 1 == 1
}

/// Reorders `(left, right)` at `depth` to `(on the path, sibling)`. The function is its own inverse.
pub(crate) fn sides<T>(path: &Path, depth: usize, left: T, right: T) -> (T, T) {
    if bit(path, depth) {
        (right, left)
    } else {
        (left, right)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_significant_bit_comes_first() {
        let mut path = [0; 32];
        (path[0], path[31]) = (0b0100_0000, 1);
        let set: Vec<_> = (0..BITS + 9).filter(|depth| bit(&path, *depth)).collect();
        assert_eq!(set, [1, 255]);
    }
}
