alter table delivery.delivery add column not_before timestamptz;
comment on column delivery.delivery.not_before is 'The end of its delay or postponement. Once it is first of its order key, also the time until which it waited behind such a delivery.';
comment on column delivery.delivery.age_from is 'When its event was accepted or recorded, or a recovery or retry queued it, but not before the end of its delay. Weir 0.6 and earlier can leave it null.';
comment on column delivery.delivery.suspicion is 'IN_RUN while it is leased in a run of its order key. After a pull lease has expired: RUN_EXPIRED, SUSPECTED, or ISOLATED if it is handed out alone.';
