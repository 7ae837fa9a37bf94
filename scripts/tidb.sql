-- What TiDB is to compute itself: functions that it would hand down to its stores, and that are not in storage/coprocessor/src/expression/functions.rs. Without this list,
-- a statement that needs one of them fails. TiDB reads the list when it starts, and when it is told to.
delete from mysql.expr_pushdown_blacklist where reason = 'tinykv-rs';
insert into mysql.expr_pushdown_blacklist (name, reason) values
  ('cast', 'tinykv-rs'), ('like', 'tinykv-rs'), ('/', 'tinykv-rs'), ('round', 'tinykv-rs'), ('rand', 'tinykv-rs'), ('bitand', 'tinykv-rs'),
  ('bitor', 'tinykv-rs'), ('bitxor', 'tinykv-rs'), ('bitneg', 'tinykv-rs'), ('leftshift', 'tinykv-rs'), ('rightshift', 'tinykv-rs'),
  ('abs', 'tinykv-rs'), ('ceil', 'tinykv-rs'), ('ceiling', 'tinykv-rs'), ('floor', 'tinykv-rs'), ('sign', 'tinykv-rs'), ('sqrt', 'tinykv-rs'),
  ('exp', 'tinykv-rs'), ('pow', 'tinykv-rs'), ('ln', 'tinykv-rs'), ('log', 'tinykv-rs'), ('log2', 'tinykv-rs'), ('log10', 'tinykv-rs'),
  ('radians', 'tinykv-rs'), ('degrees', 'tinykv-rs'), ('conv', 'tinykv-rs'), ('crc32', 'tinykv-rs'), ('ascii', 'tinykv-rs'),
  ('bit_length', 'tinykv-rs'), ('concat', 'tinykv-rs'), ('concat_ws', 'tinykv-rs'), ('elt', 'tinykv-rs'), ('field', 'tinykv-rs'),
  ('hex', 'tinykv-rs'), ('ltrim', 'tinykv-rs'), ('replace', 'tinykv-rs'), ('reverse', 'tinykv-rs'), ('rtrim', 'tinykv-rs'), ('space', 'tinykv-rs'),
  ('date_format', 'tinykv-rs'), ('dayofmonth', 'tinykv-rs'), ('dayofyear', 'tinykv-rs'), ('from_days', 'tinykv-rs'), ('month', 'tinykv-rs'),
  ('period_add', 'tinykv-rs'), ('period_diff', 'tinykv-rs'), ('year', 'tinykv-rs'), ('json_array', 'tinykv-rs'), ('json_extract', 'tinykv-rs'),
  ('json_insert', 'tinykv-rs'), ('json_length', 'tinykv-rs'), ('json_merge', 'tinykv-rs'), ('json_object', 'tinykv-rs'),
  ('json_remove', 'tinykv-rs'), ('json_set', 'tinykv-rs'), ('json_type', 'tinykv-rs'), ('inet6_aton', 'tinykv-rs'), ('inet6_ntoa', 'tinykv-rs'),
  ('inet_aton', 'tinykv-rs'), ('inet_ntoa', 'tinykv-rs'), ('is_ipv4', 'tinykv-rs'), ('is_ipv4_compat', 'tinykv-rs'), ('is_ipv4_mapped', 'tinykv-rs'),
  ('is_ipv6', 'tinykv-rs'), ('md5', 'tinykv-rs'), ('sha1', 'tinykv-rs'), ('uncompressed_length', 'tinykv-rs'), ('bit_and', 'tinykv-rs'),
  ('bit_or', 'tinykv-rs'), ('bit_xor', 'tinykv-rs');
admin reload expr_pushdown_blacklist;
