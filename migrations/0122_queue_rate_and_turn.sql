alter table delivery.queue add column next_lease_at timestamptz, add column last_turn_delivery int8;
comment on column delivery.queue.next_lease_at is 'When the max_per_second of a pull subscription allows the next lease.';
comment on column delivery.queue.last_turn_delivery is 'The delivery whose group had the latest turn. The group itself is not kept here, so that an erasure has only the delivery to clear.';
