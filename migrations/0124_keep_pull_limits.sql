-- A server of Weir 0.7, whose feature level is 24, writes a pull destination without the limits and groups that it does
-- not know. This keeps them.
create function delivery.keep_pull_limits() returns trigger language plpgsql as $$
begin
  new.destination := old.destination || new.destination;
  return new;
end $$;

create trigger keep_pull_limits before update of destination on delivery.subscription for each row
  when (current_setting('weir.feature_level', true) = '24' and old.destination ->> 'kind' = 'pull')
  execute function delivery.keep_pull_limits();
