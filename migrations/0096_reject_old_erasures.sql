-- A worker below the minimum version can claim no erasure.
drop trigger hide_from_old_workers on admin.erasure;
drop function admin.skip_row();
create trigger require_version before update of owner on admin.erasure for each row
  when (new.owner is not null) execute function delivery.require_version();

-- Unused since 0093, during which running statements could still call it.
drop function delivery.reject_worker_without_special_ids();
