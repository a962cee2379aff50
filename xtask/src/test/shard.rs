//! Splits a run over several hosts.

use std::str::FromStr;

/// One of `count` shares. `index` counts from 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shard {
    index: usize,
    count: usize,
}

impl Shard {
    /// Keeps this shard's items. All hosts must pass the same list.
    pub(super) fn select<T>(self, items: Vec<T>) -> Vec<T> {
        items.into_iter().skip(self.index).step_by(self.count).collect()
    }
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Shard, Self::Err> {
        let numbers =
            text.split_once('/').map(|(number, count)| (number.parse::<usize>(), count.parse()));
        match numbers {
            Some((Ok(number @ 1..), Ok(count))) if number <= count => {
                Ok(Shard { index: number - 1, count })
            }
            _ => Err("write K/N with K from 1 to N, such as 2/4"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_item_is_in_exactly_one_shard() {
        let shards = ["1/3", "2/3", "3/3"].map(|text| text.parse::<Shard>().unwrap());
        let selected = shards.map(|shard| shard.select((0..7).collect::<Vec<_>>()));
        assert_eq!(selected, [vec![0, 3, 6], vec![1, 4], vec![2, 5]]);
        assert!(["0/3", "4/3", "1/0", "2"].iter().all(|text| text.parse::<Shard>().is_err()));
    }
}
