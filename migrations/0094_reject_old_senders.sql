-- A worker below the minimum version can lease no queue, and so sends nothing.
drop trigger require_special_ids on delivery.queue;
drop trigger require_hold on delivery.queue;
drop function delivery.reject_worker_without_hold();
create trigger require_version before update of owner on delivery.queue for each row
  when (new.owner is not null) execute function delivery.require_version();
