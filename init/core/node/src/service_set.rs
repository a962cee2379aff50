//! A set of services.

use kodo_resource::service::ServiceIndex;

/// One bit for each service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServiceSet(u128);

const _: () = assert!(crate::limits::SERVICES <= u128::BITS as usize, "each service has a bit");

impl ServiceSet {
    pub(crate) fn contains(self, service: ServiceIndex) -> bool {
        self.0 & 1 << service.0 != 0
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn insert(&mut self, service: ServiceIndex) {
        self.0 |= 1 << service.0;
    }

    pub(crate) fn remove(&mut self, service: ServiceIndex) {
        self.0 &= !(1 << service.0);
    }

    pub(crate) fn iter(mut self) -> impl Iterator<Item = ServiceIndex> {
        core::iter::from_fn(move || {
            let first = u8::try_from(self.0.trailing_zeros()).ok()?;
            self.0 &= self.0.checked_sub(1)?;
            Some(ServiceIndex(first))
        })
    }
}

impl Extend<ServiceIndex> for ServiceSet {
    fn extend<I: IntoIterator<Item = ServiceIndex>>(&mut self, services: I) {
        services.into_iter().for_each(|service| self.insert(service));
    }
}

impl FromIterator<ServiceIndex> for ServiceSet {
    fn from_iter<I: IntoIterator<Item = ServiceIndex>>(services: I) -> ServiceSet {
        let mut set = ServiceSet::default();
        set.extend(services);
        set
    }
}
