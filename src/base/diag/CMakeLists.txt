thebes_module(diag SOURCES diag.c histogram.c fault.c fault_crash.c format.c DEPS base APART fault.c)

# Lets a program enable planted bugs by name: the object takes precedence over that of the module.
add_library(thebes_bug_names OBJECT EXCLUDE_FROM_ALL fault.c)
target_compile_definitions(thebes_bug_names PRIVATE THEBES_BUG_NAMES)
target_link_libraries(thebes_bug_names PRIVATE thebes_diag thebes_warnings)
if(THEBES_TESTS)
	target_compile_definitions(thebes_diag PRIVATE THEBES_BUG_NAMES)
endif()
