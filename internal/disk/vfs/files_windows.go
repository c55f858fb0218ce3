package vfs

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/windows"
)

// rename returns once the move is on the disk, because Windows cannot sync a directory.
func rename(from, to string) error {
	source, sourceErr := windows.UTF16PtrFromString(from)
	target, targetErr := windows.UTF16PtrFromString(to)
	err := cmp.Or(sourceErr, targetErr)
	if err == nil {
		err = windows.MoveFileEx(source, target, windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

// OpenFile is os.OpenFile, but a new file whose perm excludes other users does not inherit its
// directory's permissions.
func OpenFile(path string, flags int, perm os.FileMode) (*os.File, error) {
	if flags&os.O_CREATE != 0 && perm&0o077 == 0 {
		if err := createPrivate(path); err == nil {
			flags &^= os.O_EXCL
		} else if !errors.Is(err, fs.ErrExist) {
			return nil, &os.PathError{Op: "open", Path: path, Err: err}
		}
	}
	return os.OpenFile(path, flags, perm)
}

// createPrivate creates a file for this user, the system and the administrators.
func createPrivate(path string) error {
	name, nameErr := windows.UTF16PtrFromString(path)
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err = cmp.Or(nameErr, err); err != nil {
		return err
	}
	descriptor, err := windows.SecurityDescriptorFromString("D:P(A;;FA;;;" + user.User.Sid.String() + ")(A;;FA;;;SY)(A;;FA;;;BA)")
	if err != nil {
		return err
	}
	attributes := &windows.SecurityAttributes{Length: uint32(unsafe.Sizeof(windows.SecurityAttributes{})), SecurityDescriptor: descriptor}
	h, err := windows.CreateFile(name, windows.GENERIC_WRITE, 0, attributes, windows.CREATE_NEW, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return err
	}
	return windows.CloseHandle(h)
}
