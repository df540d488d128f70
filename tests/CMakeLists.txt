# One folder per kind of test; each adds itself.
foreach(kind unit sim wire fuzz reference bench)
	if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${kind}/CMakeLists.txt)
		add_subdirectory(${kind})
	endif()
endforeach()
