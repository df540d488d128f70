thebes_test(unit_quota_token_bucket SOURCES test_token_bucket.c MODULES quota LIBS thebes_sim)
