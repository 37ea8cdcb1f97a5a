-- no transaction
-- Weir 0.6 and earlier could leave age_from null, and the age then counts from created_at.
--
-- Storing changes waiting deliveries, so this commits small batches, and never waits for a row while it holds another.
-- It reads the table once, and rewrites only the rows without an age.
do $$
declare
  batch bigint[];
  busy bigint;
begin
  for batch in select array_agg(id) from delivery.delivery where age_from is null group by id / 1000 loop
    -- The first commit reads the rest of the loop's query, which must not happen while rows are locked.
    commit;
    update delivery.delivery set age_from = coalesce(age_from, created_at)
      where id = any(array(select id from delivery.delivery where id = any(batch) for no key update skip locked));
    commit;
    foreach busy in array array(select id from delivery.delivery where id = any(batch) and age_from is null) loop
      update delivery.delivery set age_from = coalesce(age_from, created_at) where id = busy;
      commit;
    end loop;
  end loop;
end $$;
