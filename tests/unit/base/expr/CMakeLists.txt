thebes_test(unit_expr SOURCES test_expr.c MODULES expr)
thebes_test(unit_expr_outcomes SOURCES test_outcomes.c MODULES expr)
thebes_test(unit_expr_functions SOURCES test_functions.c MODULES expr)
thebes_test(unit_expr_types SOURCES test_types.c MODULES expr)
