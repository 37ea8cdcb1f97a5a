-- no transaction
-- Lets a pull step from one group's waiting deliveries to the next group's, without reading those in between. Isolated
-- deliveries are pulled separately, so they have their own part of the index.
create index concurrently if not exists delivery_group_idx
  on delivery.delivery (subscription, (((suspicion = 'ISOLATED') is true)::int), group_key, due_at, position)
  where group_key is not null and due_at is not null and leased_at is null;
