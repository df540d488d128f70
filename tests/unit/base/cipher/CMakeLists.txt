thebes_test(unit_cipher SOURCES test_cipher.c MODULES cipher)
