comment on column delivery.delivery.age_from is
  'When its event was accepted or recorded, or a recovery or retry queued it, but not before the end of its delay. Every delivery has one.';
