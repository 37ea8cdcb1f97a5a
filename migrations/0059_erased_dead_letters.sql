-- Changes only the catalogue.
alter table consumer.dead_letter add column erased_at timestamptz;
comment on column consumer.dead_letter.erased_at is 'When it was erased. The row then only accounts for its offset, and is neither listed nor replayed.';
