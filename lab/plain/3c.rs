//! A scheduler that tries one store after the other.

// lab:begin 3C region_tree::admit  hint="a report that says nothing new is looked at like any other"
let known = self.get(region.id());
if let Some(known) = known {
    let (old, new) = (known.epoch(), region.epoch());
    if new.version < old.version || new.conf_ver < old.conf_ver || (region.term > 0 && region.term < known.term) {
        return Err(stale(region, known));
    }
    if !known.overlaps(region) {
        return Err(Error::Moved { region_id: region.id(), known: known.epoch_and_term(), reported: region.epoch_and_term() });
    }
}
let mut displaced = Vec::new();
for other in self.scan(&region.meta.start_key, &region.meta.end_key) {
    if other.id() == region.id() {
        continue;
    }
    if other.epoch().version > region.epoch().version {
        return Err(stale(region, other));
    }
    if other.epoch().version == region.epoch().version {
        let version = other.epoch().version;
        return Err(Error::Overlap { region_id: region.id(), known_id: other.id(), version });
    }
    displaced.push(other.id());
}
let meta_changed = match known {
    Some(known) => known.meta != region.meta,
    None => true,
};
Ok(Admission { displaced, meta_changed })
// lab:end

// lab:begin 3C balance_regions::next  hint="three loops, one in the other"
let mut stores: Vec<&Store<'_>> = view.stores().filter(|store| store.health == Health::Up).collect();
stores.sort_by(|one, other| other.weight.cmp(&one.weight));
for store in stores {
    if store.outgoing >= view.schedule.replicas_at_a_time || !view.has_surplus(store) {
        continue;
    }
    for state in ReplicaState::ALL {
        for region in view.candidates(store.id, state) {
            if let Some(to) = select_target(view, region, store) {
                return Some(decision(region, store, to));
            }
        }
    }
}
None
// lab:end
