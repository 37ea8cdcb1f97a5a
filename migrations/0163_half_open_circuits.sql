-- no transaction
-- Only Weir 0.2 made a circuit half open, and later releases treat such a circuit as open.
--
-- Storing locks several queues at once, so this never waits for one queue while it holds another.
do $$
declare
  half_open integer;
begin
  foreach half_open in array array(select subscription from delivery.queue where circuit ->> 'state' = 'HALF_OPEN') loop
    update delivery.queue set circuit = circuit || '{"state": "OPEN"}' where subscription = half_open and circuit ->> 'state' = 'HALF_OPEN';
    commit;
  end loop;
end $$;
