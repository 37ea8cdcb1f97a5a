alter table delivery.recovery validate constraint recovery_mode_check;
