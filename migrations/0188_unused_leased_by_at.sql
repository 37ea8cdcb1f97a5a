comment on column delivery.delivery.leased_by_at is 'Unused, but Weir 0.13 names it in its statements.';
