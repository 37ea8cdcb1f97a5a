-- Changes only the catalogue.
alter table delivery.delivery add column earlier_holders text[];
comment on column delivery.delivery.earlier_holders is 'The latest values of leased_by whose leases ended without an attempt. Cleared when a handler succeeds.';

comment on column admin.restore.last_stored_at is 'When a checkpoint of the backup last changed, or the oldest accept time that was read during the hold, if that is earlier. Null if the backup has no checkpoint.';
