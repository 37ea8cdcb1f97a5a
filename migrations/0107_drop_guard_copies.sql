-- The trigger require_version now keeps Weir 0.5 from every erasure. guard_unresolved stays, because a forgotten worker
-- of that version still applies the log's retention.
drop trigger guard_copies on admin.erasure;
drop function event_log.guard_copies();
