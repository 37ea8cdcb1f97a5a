alter table delivery.delivery add column suspicion text collate "C";
comment on column delivery.delivery.suspicion is 'Set if its last attempt was a pull lease that expired: SUSPECTED, or ISOLATED if it is handed out alone.';
