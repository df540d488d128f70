# Mirrors src/: one folder for each module.
if(THEBES_COLD_FLAGS)
	add_compile_options(-O0) # compiling a test takes longer than running it
endif()
file(GLOB lists CONFIGURE_DEPENDS */CMakeLists.txt */*/CMakeLists.txt)
foreach(list ${lists})
	cmake_path(GET list PARENT_PATH folder)
	add_subdirectory(${folder})
endforeach()
