-- Weir 0.3 knows only tenant ids of letters, digits and ._:-. For any other tenant, its workers would create no deliveries,
-- fail those that exist, and announce those of "a/b" as those of "a". So they do none of that work while such a tenant has a
-- subscription. Later versions set weir.feature_level in every session.
create function delivery.reject_worker_without_special_ids() returns void language plpgsql as $$
begin
  if current_setting('weir.feature_level', true) <> '' then
    return;
  end if;
  if exists (select from delivery.subscription where deleted_at is null and tenant ~ '[^A-Za-z0-9._:-]') then
    raise object_not_in_prerequisite_state using
      message = 'This worker is too old for tenant ids with special characters, and such a tenant has a subscription. Upgrade or stop it. No event is lost.';
  end if;
end $$;

create function delivery.require_special_ids() returns trigger language plpgsql as $$
begin
  perform delivery.reject_worker_without_special_ids();
  return new;
end $$;

-- Storing.
create or replace function delivery.lock_operator_subscriptions() returns uuid language plpgsql as $$
begin
  perform delivery.reject_worker_without_special_ids();
  perform pg_advisory_xact_lock_shared(hashtext('weir.subscriptions'));
  return (select version from delivery.subscription_list);
end $$;

comment on column delivery.subscription.id is 'ID for the operator''s subscriptions, and TENANT/ID for a tenant''s. TENANT is not encoded, and may have slashes.';

-- The heartbeat, so that the other workers leave it no share of the webhooks.
create trigger require_special_ids before insert on delivery.worker for each row
  execute function delivery.require_special_ids();

-- Publishing to the delivery topics, and subscription events.
create trigger require_special_ids before update of owner on delivery.publisher for each row
  when (new.owner is not null) execute function delivery.require_special_ids();

-- Sending. The condition spares later versions a call for each lease.
create trigger require_special_ids before update of owner on delivery.queue for each row
  when (new.owner is not null and coalesce(current_setting('weir.feature_level', true), '') = '')
  execute function delivery.require_special_ids();
