//! Enumerates states, and describes those with equal advice in a few lines.

/// A property of a state, with its values.
pub(crate) type Property = (&'static str, &'static [&'static str]);

/// Returns every combination of values.
pub(crate) fn all<const N: usize>(properties: &[Property; N]) -> Vec<[&'static str; N]> {
    let mut states = vec![Vec::new()];
    for (_, values) in properties {
        states = states.iter().flat_map(|state| values.iter().map(|value| [&state[..], &[*value]].concat())).collect();
    }
    states.into_iter().map(|state| state.try_into().unwrap()).collect()
}

/// Returns each advice once, below the states that get it.
pub(crate) fn by_advice<const N: usize>(properties: &[Property; N], advised: &[([&str; N], String)]) -> String {
    let mut page = format!("{} states can occur. A line \"WHEN\" omits what makes no difference.\n\n", advised.len());
    page.extend(properties.iter().map(|(name, values)| format!("{name}: {}\n", values.join(" | "))));

    let mut open = Vec::from_iter(advised.iter().map(|(state, advice)| (Set::of(properties, state), advice)));
    let states = open.clone();
    while let Some(&(_, advice)) = open.first() {
        let others = Vec::from_iter(states.iter().filter(|(_, other)| *other != advice).map(|(state, _)| *state));
        page += &format!("\n{}\n", "=".repeat(100));
        while let Some((state, _)) = open.iter().find(|(_, own)| *own == advice) {
            let set = state.widen(properties, &others, &open);
            page += &format!("WHEN {}\n", set.describe(properties));
            open.retain(|(state, _)| !set.contains(*state));
        }
        page += &format!("\n{advice}");
    }
    page
}

/// A set of states. Each property has 16 bits, one for each value.
#[derive(Clone, Copy)]
struct Set(u128);

impl Set {
    fn of(properties: &[Property], state: &[&str]) -> Self {
        let position = |index: usize| properties[index].1.iter().position(|value| *value == state[index]).unwrap();
        (0..state.len()).fold(Self(0), |set, index| set.with(index, position(index)))
    }

    fn with(self, property: usize, value: usize) -> Self {
        Self(self.0 | 1 << (16 * property + value))
    }

    fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Adds whole properties, and then values that cover more of `open`, as long as that includes none of `others`.
    fn widen(mut self, properties: &[Property], others: &[Self], open: &[(Self, &String)]) -> Self {
        let is_right = |set: Self| !others.iter().any(|other| set.contains(*other));
        for (index, (_, values)) in properties.iter().enumerate() {
            let whole = (0..values.len()).fold(self, |set, value| set.with(index, value));
            if is_right(whole) {
                self = whole;
            }
        }
        for (index, (_, values)) in properties.iter().enumerate() {
            for value in 0..values.len() {
                let wider = self.with(index, value);
                if is_right(wider) && open.iter().any(|(state, _)| wider.contains(*state) && !self.contains(*state)) {
                    self = wider;
                }
            }
        }
        self
    }

    fn describe(self, properties: &[Property]) -> String {
        let limits = properties.iter().enumerate().filter_map(|(index, (name, values))| {
            let own = (0..values.len()).filter(|value| self.contains(Self(0).with(index, *value)));
            let own = Vec::from_iter(own.map(|value| values[value]));
            (own.len() < values.len()).then(|| format!("{name}: {}", own.join(" | ")))
        });
        Vec::from_iter(limits).join(";  ")
    }
}
