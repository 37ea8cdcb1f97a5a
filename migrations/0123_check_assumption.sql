-- A worker can send a whole transaction at once, with its COMMIT. Only an error can then stop it.
create function consumer.check_assumption(holds boolean, change text) returns void language plpgsql as $$
begin
  if holds is not true then
    raise sqlstate 'WR001' using
      message = format('Weir repeats this transaction, because %s. No action is needed.', change);
  end if;
end $$;
